// Checks of how users get into a team and out of it. Alice and bob get a new team, with its `partition` and a service's `db`.
import assert from "node:assert/strict";
import { connect } from "../../../../../node/sdk/client/client.js";
import { eventually } from "../support.mjs";
import { answer, article, button, openIssue, PASSWORD, post, submit } from "./users.mjs";

/** As long as a team's name can be, and without a place to break it. */
const NAME = "W".repeat(63);
const BOB = "bob@example.com";

async function createOnce({ url }, team) {
  const { alice } = team;
  await alice.getByRole("link", { name: "All teams" }).click();
  await alice.getByLabel("Team name").fill("   ");
  assert.ok(await button(alice, "Create team").isDisabled());
  for (const name of ["   ", `${NAME}W`]) assert.equal((await post(alice, url, "/organization/create", { name, slug: "refused" })).status(), 400);

  const held = Promise.withResolvers();
  await alice.route("**/organization/create", held.resolve);
  await submit(alice, "Create team", { "Team name": NAME });
  const route = await held.promise;
  assert.ok(await button(alice, "Creating…").isDisabled());
  await route.continue();
  await alice.getByText("No issues.").waitFor();
  await alice.unrouteAll();
  assert.equal((await post(alice, url, "/organization/create", route.request().postDataJSON())).status(), 400);

  const partition = await alice.locator("samp").textContent();
  Object.assign(team, { partition, db: connect(url, { partition }) });
}

async function manageInvitations({ mail }, { alice }) {
  const pending = alice.getByLabel("Invitations").getByRole("listitem");
  await alice.getByText(`Team ${NAME}`).click();
  await submit(alice, "Invite", { Email: "alice@example.com" });
  await alice.getByText("already a member").waitFor();
  assert.equal(await alice.getByLabel("Email").inputValue(), "alice@example.com");

  await submit(alice, "Invite", { Email: "typo@example.com" });
  await answer(button(pending, "Cancel"), "accept");
  await pending.waitFor({ state: "detached" });

  await submit(alice, "Invite", { Email: BOB });
  await alice.getByText(`Sent an invitation to ${BOB}.`).waitFor();
  await button(pending, "Resend").click();
  const namesTeam = ({ text }) => text.startsWith(`alice@example.com has invited you to the team "${NAME}".`);
  await eventually(() => assert.equal(mail.to(BOB).filter(namesTeam).length, 2));
}

async function join({ invitation }, { alice, bob }) {
  await openIssue(alice, "First");
  await bob.goto(invitation);
  await bob.getByText(`That invitation is used, cancelled or expired, or is not for ${BOB}.`).waitFor();
  await button(bob, `Join ${NAME}`).click();
  await article(bob, "First").getByLabel("Assignee").selectOption({ label: "bob" });
  await eventually(async () => assert.equal(await article(alice, "First").locator("option:checked").textContent(), "bob"));
  await alice.getByLabel("Invitations").getByRole("listitem").waitFor({ state: "detached" });
}

async function returnToSignIn({ url }, { bob }) {
  await bob.getByLabel("Title").fill("Half written");
  // Its failure comes when the board is gone.
  const held = Promise.withResolvers();
  await bob.route("**/m/setClosed", held.resolve);
  await button(bob.locator("article").first(), "Close").click();
  await held.promise;
  await post(bob, url, "/sign-out", {});
  await bob.getByText("You have been signed out.").waitFor();
  assert.equal(await button(bob, "Sign out").count(), 0);
  await bob.unrouteAll();

  await submit(bob, "Sign in", { Email: BOB, Password: PASSWORD });
  assert.equal(await bob.getByLabel("Title").inputValue(), "Half written");
  assert.match(await bob.getByLabel("Status").getByRole("alert").textContent(), /^Your change to .* saved\. Your access had ended\.$/);
}

async function deleteTeam(_site, { alice, bob, db }) {
  db.close();
  await alice.getByText(`Team ${NAME}`).click();
  await answer(button(alice, "Delete team"), "dismiss");
  assert.match(await answer(button(alice, "Delete team"), "accept"), /All members lose access now/);
  await button(alice, `Undelete ${NAME}`).waitFor();
  await bob.getByText(/is deleted\. Its data is erased on .*\d{4}\. Until then, its owner can undo that\./).waitFor();
  assert.equal(await button(bob, `Undelete ${NAME}`).count(), 0);

  await button(bob, "Sign out").click();
  await button(bob, "Sign in").waitFor();
  assert.doesNotMatch(await bob.evaluate(() => JSON.stringify(sessionStorage)), /Half written/);
}

export const JOINING_CHECKS = {
  "a team needs a name, and is created once": createOnce,
  "invitations are confirmed, listed, resent and cancelled": manageInvitations,
  "a used invitation explains itself, and a new member shows on open boards": join,
};

export const ENDING_CHECKS = {
  "the end of a session brings the sign-in form, and keeps drafts and failures": returnToSignIn,
  "deleting a team asks first, shows the date, and offers only its owner to undo it": deleteTeam,
};
