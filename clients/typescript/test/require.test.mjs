import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { test } from "node:test";
import * as imported from "sorcha";

test("a loader that knows only CommonJS, such as Jest's, gets every export", () => {
  const flags = ["--no-require-module"];
  const script = 'Object.keys(require("sorcha")).sort().join()';
  const names = execFileSync(process.execPath, [...flags, "--print", script], { encoding: "utf8" });
  assert.equal(names.trim(), Object.keys(imported).join());
});

test("require and import share their classes", () => {
  assert.equal(createRequire(import.meta.url)("sorcha").Refused, imported.Refused);
});
