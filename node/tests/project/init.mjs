import assert from "node:assert/strict";
import { test } from "node:test";
import { project } from "./project.mjs";

test("a new project installs, type-checks, passes its test and builds", (t) => {
  const { run, read, write } = project(t, { "README.md": "mine" }, { packages: false });
  run("flower init && npm install --prefer-offline --no-audit --no-fund && npm run check && npm run build");
  assert.match(run("npm test"), /pass 1/);
  assert.match(run("flower check - < dist/app.js"), /functions: add, finish, list/);
  write("src/app.ts", "mine");
  write("vendor/flower/index.js", "old");
  assert.match(run("flower init", 1), /package.json already exists/);
  run("flower init --sdk-only");
  assert.deepEqual([read("README.md"), read("src/app.ts")], ["mine", "mine"]);
  assert.match(read("vendor/flower/index.js"), /export/);
  for (const directory of ["vendor/flower", "vendor/flower/client", "vendor/flower/auth"]) {
    run(`cd ${directory} && ls ${JSON.parse(read(`${directory}/package.json`)).files.join(" ")}`);
  }
});

test("so does one with logins or tenants, without warnings", (t) => {
  const { run } = project(t, { "README.md": "mine" }, { packages: false });
  run("flower init --auth && npm install --prefer-offline --no-audit --no-fund");
  assert.doesNotMatch(run("npm run check"), /not available|warning/);
  assert.match(run("npm test"), /pass 1/);
  run("flower init --tenants shop && ln -s ../node_modules shop");
  assert.doesNotMatch(run("cd shop && npm run check"), /not available|warning/);
  assert.match(run("cd shop && npm test"), /only members[\s\S]*pass 1/);
});
