import type { Progress } from "@flower/client";
import { type ChangeEvent, useEffect, useState } from "react";
import { useClient, useQuery } from "./flower";
import { useChange } from "./useChange";
import { useLeaveWarning } from "./useLeaveWarning";
import { useRequest } from "./useRequest";

export function Attachments({ issue }: { issue: string }) {
  const client = useClient();
  const files = useQuery("attached", { issue }).data ?? [];
  const [progress, setProgress] = useState<Progress>();
  const { run, error } = useRequest();
  const detach = useChange("detach", ({ file }) => ({ attached: (files) => files.filter(({ id }) => id !== file) }));
  useLeaveWarning(progress !== undefined);

  async function upload({ target }: ChangeEvent<HTMLInputElement>) {
    const file = target.files?.[0];
    if (!file) return;
    setProgress({ loaded: 0, total: file.size });
    await run(() => client.upload("attachments", file, { fields: { issue }, onProgress: setProgress }));
    setProgress(undefined);
    target.value = "";
  }
  // A link expires, so each click gets a new one.
  const save = (id: string) => run(async () => location.assign(await client.fileUrl("attachments", id, { download: true })));
  function askToDetach(file: string, name: string) {
    if (confirm(`Delete the file “${name}”? This cannot be undone.`)) detach.send({ file }, `The deletion of “${name}”`);
  }

  return (
    <section>
      <ul aria-label="Attachments">
        {files.map(({ id, name, type, size }) => (
          <li key={id}>
            {type.startsWith("image/") && <Preview id={id} name={name} />}
            <button type="button" onClick={() => save(id)}>
              {name}
            </button>
            {Math.ceil(size / 1000)} kB
            <button type="button" onClick={() => askToDetach(id, name)}>
              Detach
            </button>
          </li>
        ))}
      </ul>
      <label>
        Attach a file of up to 20 MB <input type="file" disabled={progress !== undefined} onChange={upload} />
      </label>
      {progress && <progress value={progress.loaded} max={progress.total} />}
      {error && <p role="alert">{error}</p>}
    </section>
  );
}

/** An `<img>` cannot send a token, so it gets a URL that needs none. */
function Preview({ id, name }: { id: string; name: string }) {
  const client = useClient();
  const [url, setUrl] = useState<string>();
  useEffect(() => void client.fileUrl("attachments", id).then(setUrl, console.warn), [client, id]);
  return url && <img src={url} alt={name} height={48} />;
}
