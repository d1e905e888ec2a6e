import { connect } from "@flower/client";
import { FlowerProvider } from "@flower/client/react";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { Blog } from "./Blog";
import { providerSession, testSession } from "./session";

const config = await (await fetch("config.json")).json();
const session = config.oidc ? await providerSession(config.oidc) : testSession(config.url);
const client = connect(config.url, { userToken: session.userToken });

createRoot(document.getElementById("root") as HTMLElement).render(
  <StrictMode>
    <FlowerProvider client={client}>
      <Blog session={session} />
    </FlowerProvider>
  </StrictMode>,
);
