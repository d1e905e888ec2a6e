import { useConnection } from "./flower";
import { useFailures } from "./useChange";
import { useLeaveWarning } from "./useLeaveWarning";

/** Shows an outage, and the changes that are pending or have failed, wherever the page is scrolled to. */
export function Status() {
  const { status, pending } = useConnection();
  const [failures, setFailures] = useFailures();
  // The client keeps pending changes only in memory.
  useLeaveWarning(pending > 0);
  return (
    <aside aria-label="Status">
      {failures.map(({ id, message, text }) => (
        <div key={id}>
          <p role="alert">{message}</p>
          {text && <blockquote>{text}</blockquote>}
          <button type="button" onClick={() => setFailures((all) => all.filter((other) => other.id !== id))}>
            Dismiss
          </button>
        </div>
      ))}
      {status === "reconnecting" && <output>Reconnecting…</output>}
      {pending > 0 && <output>{pending === 1 ? "1 unsaved change" : `${pending} unsaved changes`}</output>}
    </aside>
  );
}
