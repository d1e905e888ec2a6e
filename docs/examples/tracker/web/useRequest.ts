import { useState } from "react";
import { explain } from "./errors";

/** The state of requests that the user waits for. Disable their buttons while `pending`, so that none is sent twice. */
export function useRequest() {
  const [pending, setPending] = useState(false);
  const [error, setError] = useState<string>();
  async function run(request: () => Promise<unknown>) {
    setPending(true);
    setError(undefined);
    try {
      await request();
    } catch (caught) {
      const error = caught as Error & { code?: string };
      // The session has ended, so the page loads as the sign-in form.
      if (error.code === "UNAUTHORIZED") location.reload();
      setError(explain(error));
    }
    setPending(false);
  }
  return { run, pending, error };
}
