import type { Args, FlowerError, Names, TypedOptimistic } from "@flower/client";
import { useMutation } from "@flower/client/react";
import { explain } from "./errors";
import type { App } from "./flower";
import { useStored } from "./useStored";

/** A change waits this long for the network. The client retries it with one key, so it commits at most once. */
const TIMEOUT_MS = 12 * 3_600_000;

/** The changes that have failed, with the text that the user had written for them. */
export const useFailures = () => useStored<{ id: string; message: string; text?: string }[]>("failures", []);

/** A mutation whose failure is shown by `Status`, because the component that sent it may be gone by then. */
export function useChange<Name extends Names<App, "mutation">>(
  name: Name,
  optimistic?: (args: Args<App, "mutation", Name>) => TypedOptimistic<App>,
) {
  const { mutate, pending } = useMutation(name, { optimistic });
  const [, setFailures] = useFailures();

  /** Resolves to whether the change was saved. `subject` names it, as in "Your comment". */
  async function send(args: Args<App, "mutation", Name>, subject: string, text?: string) {
    try {
      await mutate(args, { timeoutMs: TIMEOUT_MS });
      return true;
    } catch (caught) {
      const error = caught as FlowerError;
      const message = `${subject} ${error.outcome === "unknown" ? "may not have been" : "was not"} saved. ${explain(error)}.`;
      setFailures((failures) => [...failures, { id: crypto.randomUUID(), message, text }]);
      return false;
    }
  }
  return { send, pending };
}
