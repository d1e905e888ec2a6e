import { connect, type Result } from "@flower/client";
import { FlowerProvider } from "@flower/client/react";
import { useCallback, useEffect, useMemo, useState } from "react";
import { Board } from "./Board";
import type { App } from "./flower";
import type { Session } from "./session";

type Status = { name?: string; state?: Result<App, "query", "teamState">; message?: string };

async function signUp(session: Session, method: string): Promise<Status> {
  const authorization = `Bearer ${await session.userToken({ refresh: false })}`;
  const response = await fetch("/v1/p/_/http/signUp", { method, headers: { authorization } });
  const body = await response.json();
  return response.ok ? body : { message: body.message ?? body.detail };
}

/** Offers to create the user's team, and connects to its partition once that is ready. */
export function Team({ session }: { session: Session }) {
  const [status, setStatus] = useState<Status>({});
  const ask = useCallback((method: string) => signUp(session, method).then(setStatus, setStatus), [session]);
  useEffect(() => {
    if (status.message || status.state === "absent" || status.state === "ready") return;
    const timer = setTimeout(() => ask("GET"), status.state ? 300 : 0);
    return () => clearTimeout(timer);
  }, [status, ask]);

  const partition = status.state === "ready" ? status.name : undefined;
  const client = useMemo(
    () => partition && connect(location.origin, { userToken: session.userToken, ordered: true, partition }),
    [session, partition],
  );
  if (status.message) return <p role="alert">{status.message}</p>;
  if (status.state === "absent") {
    return (
      <button type="button" onClick={() => ask("POST")}>
        Create team {status.name}
      </button>
    );
  }
  if (!partition || !client) return <p>Loading…</p>;
  return (
    <FlowerProvider client={client}>
      <Board team={partition} />
    </FlowerProvider>
  );
}
