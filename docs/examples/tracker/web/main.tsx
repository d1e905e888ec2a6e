import { connect } from "@flower/client";
import { FlowerProvider } from "@flower/client/react";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { Board } from "./Board";
import { Login } from "./Login";
import { currentUser, HOME, signOut, userToken } from "./session";
import { Team } from "./Team";

const root = createRoot(document.getElementById("root") as HTMLElement);

try {
  const config = await (await fetch(`${HOME}/config.json`)).json();
  // A reset link shows its form also to a user who is signed in.
  const user = new URLSearchParams(location.search).has("token") ? null : await currentUser();
  const client = user && connect(location.origin, { userToken, ordered: true, partition: user.partition ?? "_" });
  root.render(
    <StrictMode>
      <header>
        <h1>Tracker</h1>
        {user?.name}
        {user && (
          <button type="button" onClick={signOut}>
            Sign out
          </button>
        )}
      </header>
      {client ? (
        <FlowerProvider client={client}>{user.partition ? <Board team={user.partition} /> : <Team />}</FlowerProvider>
      ) : (
        <Login hasProvider={config.hasProvider} />
      )}
    </StrictMode>,
  );
} catch (error) {
  root.render(<p role="alert">The tracker is unavailable: {String(error)}</p>);
}
