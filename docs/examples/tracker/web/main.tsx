import { connect } from "@flower/client";
import { FlowerProvider } from "@flower/client/react";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { Board } from "./Board";
import { Login } from "./Login";
import { auth, change, HOME, loadSession, userToken } from "./session";
import { Teams } from "./Teams";

const root = createRoot(document.getElementById("root") as HTMLElement);

try {
  const config = await (await fetch(`${HOME}/config.json`)).json();
  const query = new URLSearchParams(location.search);
  // A reset link shows its form also to a user who is signed in.
  const session = query.has("token") ? null : await loadSession();
  const team = query.has("invitation") || query.has("teams") ? undefined : session?.team;
  root.render(
    <StrictMode>
      <header>
        <h1>Tracker</h1>
        {team && <a href="?teams">All teams</a>}
        {session?.user.name}
        {session && (
          <button type="button" onClick={() => change(auth.signOut()).catch(alert)}>
            Sign out
          </button>
        )}
      </header>
      {!session && <Login hasProvider={config.hasProvider} />}
      {session && !team && <Teams teams={session.teams} />}
      {session && team && (
        <FlowerProvider client={connect(location.origin, { userToken, partition: team.partition })}>
          <Board team={team} members={session.members} me={session.user.id} />
        </FlowerProvider>
      )}
    </StrictMode>,
  );
} catch (error) {
  root.render(<p role="alert">The tracker is unavailable: {String(error)}</p>);
}
