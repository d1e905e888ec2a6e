import { type ChangeEvent, useEffect, useState } from "react";
import { useClient, useQuery } from "./flower";

export function Attachments({ issue }: { issue: string }) {
  const client = useClient();
  const files = useQuery("attached", { issue }).data ?? [];
  const [progress, setProgress] = useState<{ loaded: number; total?: number }>();
  const [error, setError] = useState<Error>();
  const run = (call: Promise<unknown>) => call.then(() => setError(undefined), setError);

  async function upload({ target }: ChangeEvent<HTMLInputElement>) {
    const file = target.files?.[0];
    if (!file) return;
    setProgress({ loaded: 0, total: file.size });
    await run(client.upload("attachments", file, { fields: { issue }, onProgress: setProgress }));
    setProgress(undefined);
    target.value = "";
  }
  // A link expires, so each click gets a new one.
  const save = async (id: string) => location.assign(await client.fileUrl("attachments", id, { download: true }));

  return (
    <section>
      <ul aria-label="Attachments">
        {files.map(({ id, name, type, size }) => (
          <li key={id}>
            {type.startsWith("image/") && <Preview id={id} name={name} />}
            <button type="button" onClick={() => run(save(id))}>
              {name}
            </button>
            {Math.ceil(size / 1000)} kB
            <button type="button" onClick={() => run(client.mutate("detach", { file: id }))}>
              Detach
            </button>
          </li>
        ))}
      </ul>
      <input type="file" aria-label="Attach a file" disabled={progress !== undefined} onChange={upload} />
      {progress && <progress value={progress.loaded} max={progress.total} />}
      {error && <p role="alert">{error.message}</p>}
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
