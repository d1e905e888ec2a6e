// A bash process that keeps its directory and variables between scripts, as a reader's terminal does.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";

const POLL_MS = 100;
const STOP_LIMIT_MS = 20_000;

export class Terminal {
  #bash;
  #output = "";
  #hasExited = false;
  #kill = () => this.#signal("SIGKILL");

  /**
   * @param {string} cwd
   * @param {NodeJS.ProcessEnv} env
   */
  constructor(cwd, env) {
    // In a process group of its own, so that a signal also reaches the programs that it starts.
    this.#bash = spawn("bash", ["-euo", "pipefail", "-s"], { cwd, env, detached: true });
    for (const stream of [this.#bash.stdout, this.#bash.stderr]) {
      stream.setEncoding("utf8").on("data", (text) => {
        this.#output += text;
      });
    }
    this.#bash.on("exit", () => {
      this.#hasExited = true;
    });
    process.prependOnceListener("exit", this.#kill);
  }

  /** What the latest script has printed. */
  get output() {
    return stripVTControlCharacters(this.#output);
  }

  /** Starts a script that keeps running. @param {string} script */
  start(script) {
    this.#output = "";
    this.#bash.stdin.write(`{\n${script}\n} </dev/null 2>&1\n`);
  }

  /** Runs a script and returns its output. It fails if any command does. @param {string} script */
  async run(script) {
    const end = randomUUID();
    this.start(`${script}\necho ${end}`);
    await this.waitFor((output) => output.includes(end));
    return this.output.replace(`${end}\n`, "");
  }

  /** @param {(output: string) => boolean} isComplete */
  async waitFor(isComplete, limitMs = Number.POSITIVE_INFINITY) {
    const deadline = Date.now() + limitMs;
    while (!isComplete(this.output)) {
      if (Date.now() > deadline) throw new Error("the expected output did not appear");
      const hadExited = this.#hasExited;
      await sleep(POLL_MS);
      if (hadExited && !isComplete(this.output)) throw new Error(`a command failed:\n${this.output}`);
    }
  }

  /** Presses Ctrl-C, and waits until the programs have ended. */
  async stop() {
    this.#bash.stdin.destroy();
    this.#signal("SIGINT");
    const deadline = Date.now() + STOP_LIMIT_MS;
    while (this.#signal(0) && Date.now() < deadline) await sleep(POLL_MS);
    this.#kill();
    process.off("exit", this.#kill);
  }

  /** Returns whether any process was left. @param {NodeJS.Signals | 0} signal */
  #signal(signal) {
    try {
      return this.#bash.pid !== undefined && process.kill(-this.#bash.pid, signal);
    } catch {
      return false;
    }
  }
}
