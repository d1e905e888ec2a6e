import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { HOME, providerSession, testSession } from "./session";
import { Team } from "./Team";

const config = await (await fetch(`${HOME}/config.json`)).json();
const session = config.oidc ? await providerSession(config.oidc) : testSession();
const signedIn = session.name !== null;

createRoot(document.getElementById("root") as HTMLElement).render(
  <StrictMode>
    <header>
      <h1>Tracker</h1>
      {session.name}
      <button type="button" onClick={signedIn ? session.signOut : session.signIn}>
        {signedIn ? "Sign out" : "Sign in"}
      </button>
    </header>
    {signedIn && <Team session={session} />}
  </StrictMode>,
);
