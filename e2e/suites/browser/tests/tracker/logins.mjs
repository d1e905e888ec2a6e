// The scenario's checks of passwords.
import assert from "node:assert/strict";
import { button, PASSWORD, submit, tokenOf } from "./users.mjs";

export async function resetPassword({ visitors, mail }) {
  const email = "erin@example.com";
  const earlier = await visitors.signUp("erin");
  const page = await visitors.visit();
  await button(page, "I forgot my password").click();
  await submit(page, "Reset password", { Email: email });
  const link = await mail.link(email, "Reset");
  await page.goto(link);
  await submit(page, "Set password", { Password: "a newer password" });
  await page.getByText("Sign in with your new password.").waitFor();
  assert.equal(await tokenOf(earlier), undefined);

  await page.goto(link);
  await page.getByText("The link is invalid or used").waitFor();
  await submit(page, "Sign in", { Email: email, Password: PASSWORD });
  await page.getByText("Invalid email or password").waitFor();
  assert.equal(await page.getByLabel("Email").inputValue(), email);
  await submit(page, "Sign in", { Password: "a newer password" });
  await button(page, "Sign out").click();
  await button(page, "Sign in").waitFor();
  assert.equal(await tokenOf(page), undefined);
  await Promise.all([page.close(), earlier.close()]);
}

export async function limitAttempts({ url, nodeUrls }) {
  const nodes = await nodeUrls();
  const attempts = Array.from({ length: 12 }, async (_, index) => {
    const response = await fetch(`${nodes[index % nodes.length]}/api/auth/sign-in/email`, {
      method: "POST",
      headers: { origin: url, "content-type": "application/json" },
      body: JSON.stringify({ email: "erin@example.com", password: `wrong guess ${index}` }),
    });
    return (await response.json()).code;
  });
  const expected = [...Array(10).fill("INVALID_EMAIL_OR_PASSWORD"), ...Array(2).fill("TOO_MANY_ATTEMPTS")];
  assert.deepEqual((await Promise.all(attempts)).toSorted(), expected);
}
