import { useState } from "react";
import { useClient, useQuery } from "./flower";
import { useChange } from "./useChange";
import { useRequest } from "./useRequest";

export function Keys() {
  const client = useClient();
  const keys = useQuery("keys").data ?? [];
  const [shown, setShown] = useState<{ label: string; key: string }>();
  const { run, pending, error } = useRequest();
  const revoke = useChange("revokeKey");
  const show = (label: string, action: "createKey" | "webhookKey") => run(async () => setShown({ label, key: await client.action(action) }));
  function askToRevoke(key: string, ending: string) {
    if (confirm(`Revoke the key trk_…${ending}? Programs that use it stop working.`)) revoke.send({ key }, "The revocation of a key");
  }
  return (
    <>
      <ul aria-label="API keys">
        {keys.map(({ id, ending }) => (
          <li key={id}>
            trk_…{ending}
            <button type="button" disabled={revoke.pending} onClick={() => askToRevoke(id, ending)}>
              Revoke
            </button>
          </li>
        ))}
      </ul>
      <div className="row">
        <button type="button" disabled={pending} onClick={() => show("API key, shown once", "createKey")}>
          New API key
        </button>
        <button type="button" disabled={pending} onClick={() => show("Webhook key", "webhookKey")}>
          Show webhook key
        </button>
      </div>
      {shown && (
        <p>
          {shown.label}: <code>{shown.key}</code>
        </p>
      )}
      {error && <p role="alert">{error}</p>}
    </>
  );
}
