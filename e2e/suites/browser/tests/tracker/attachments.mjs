// The scenario's checks of attachments.
import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { connect } from "../../../../../node/sdk/client/client.js";
import { eventually } from "../support.mjs";
import { answer, article, button, teams, tokenOf } from "./users.mjs";

const SCRIPT = '<script>document.title = "ran"</script>';
const PICTURE = { name: "dot.svg", mimeType: "image/svg+xml", buffer: Buffer.from(`<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7">${SCRIPT}</svg>`) };
/** It takes two parts in the store. */
const REPORT = { name: "résumé.html", mimeType: "text/html", buffer: Buffer.alloc(6_000_000, SCRIPT) };

/** "Login fails" keeps the picture. */
export async function attachFiles({ nodeUrls }, { alice, bob, carol }) {
  const [hers, his] = [alice, bob].map((page) => article(page, "Login fails"));
  for (const card of [hers, his]) await button(card, "Files (0)").click();
  async function attach(file) {
    await hers.locator("input[type=file]:enabled").setInputFiles(file);
    await button(his, file.name).waitFor();
  }
  await attach(PICTURE);
  await attach(REPORT);
  await button(his, "Files (2)").waitFor();
  const preview = his.getByRole("img", { name: PICTURE.name });
  await eventually(async () => assert.equal(await preview.evaluate((image) => image.naturalWidth), 7));

  const [saved] = await Promise.all([bob.waitForEvent("download"), button(his, REPORT.name).click()]);
  assert.equal(saved.suggestedFilename(), REPORT.name);
  assert.ok((await buffer(await saved.createReadStream())).equals(REPORT.buffer));

  // Opening the picture's own URL saves it, instead of running its script on the tracker's origin.
  const link = new URL(await preview.getAttribute("src"));
  await Promise.all([bob.waitForEvent("download"), bob.evaluate((url) => location.assign(url), link.href)]);
  assert.equal(await bob.title(), "Tracker");

  for (const node of await nodeUrls()) {
    const response = await fetch(`${node}${link.pathname}${link.search}`, { headers: { range: "bytes=1-3" } });
    assert.deepEqual([response.status, await response.text()], [206, "svg"]);
    const stranger = connect(node, { userToken: await tokenOf(carol), partition: teams.acme });
    await assert.rejects(stranger.download("attachments", link.pathname.split("/").at(-1)), { code: "forbidden" });
    stranger.close();
  }

  await hers.locator("input[type=file]:enabled").setInputFiles({ name: "huge", mimeType: "video/mp4", buffer: Buffer.alloc(20_000_001) });
  await hers.getByText("That is too large").waitFor();
  const detach = button(hers.getByRole("listitem").filter({ hasText: REPORT.name }), "Detach");
  await answer(detach, "dismiss");
  assert.match(await answer(detach, "accept"), /résumé\.html/);
  await button(his, REPORT.name).waitFor({ state: "detached" });
  await Promise.all([alice.waitForEvent("download"), button(hers, PICTURE.name).click()]);
  await hers.getByRole("alert").waitFor({ state: "detached" });
}
