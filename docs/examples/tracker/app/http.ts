export const refuse = (status: number, message: string) => Response.json({ message }, { status });

/** The part of the path after `/v1/p/PARTITION/http/NAME/`. */
export const subpath = (request: Request) => new URL(request.url).pathname.split("/").slice(6).join("/");

/** Responds with 400 if the sender's input is to blame. Flower turns any other exception into a 500. */
export function refuseBadInput(error: Error & { code?: string; status?: number }) {
  if (error instanceof SyntaxError || error.status === 400 || error.code === "no-title") return refuse(400, error.message);
  throw error;
}
