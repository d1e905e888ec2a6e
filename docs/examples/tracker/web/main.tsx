import { connect } from "@flower/client";
import { FlowerProvider } from "@flower/client/react";
import { type ReactNode, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { Board } from "./Board";
import { explain } from "./errors";
import { Login } from "./Login";
import { HOME, loadSession, parameters, signOut, type Team, type User, userToken } from "./session";
import { Teams } from "./Teams";

const SIGNED_OUT = "You have been signed out. Sign in to continue.";
const NO_ACCESS = "You have no access to that team. You are not its member, or it has been deleted.";

const root = createRoot(document.getElementById("root") as HTMLElement);

function render(page: ReactNode, user?: User) {
  root.render(
    <StrictMode>
      <header>
        <h1>Tracker</h1>
        {user && (
          <>
            <a href="?teams">All teams</a>
            {user.name}
            <button type="button" onClick={() => signOut().catch((error) => alert(explain(error)))}>
              Sign out
            </button>
          </>
        )}
      </header>
      {page}
    </StrictMode>,
  );
}

function board(team: Team, user: User) {
  // The URL names the team, so that each tab keeps its own.
  history.replaceState(null, "", `?team=${team.id}`);
  const client = connect(location.origin, { userToken, partition: team.partition });
  function leave() {
    client.close();
    show({ hasLostAccess: true });
  }
  return (
    <FlowerProvider client={client}>
      <Board team={team} user={user} onAccessEnd={leave} />
    </FlowerProvider>
  );
}

/** Shows the sign-in form, the list of teams or a board. */
async function show({ hasLostAccess = false } = {}) {
  try {
    // A reset link shows its form also to a user who is signed in.
    const session = parameters.has("token") ? null : await loadSession();
    if (!session) {
      const { hasProvider } = await (await fetch(`${HOME}/config.json`)).json();
      return render(<Login hasProvider={hasProvider} reason={hasLostAccess ? SIGNED_OUT : undefined} />);
    }
    const { user, teams, team } = session;
    const wantsList = parameters.has("invitation") || parameters.has("teams");
    if (team && !wantsList && !hasLostAccess) return render(board(team, user), user);
    render(<Teams teams={teams} user={user} note={hasLostAccess || parameters.has("team") ? NO_ACCESS : undefined} />, user);
  } catch (error) {
    render(<p role="alert">{explain(error as Error)}. Reload the page to try again.</p>);
  }
}

await show();
