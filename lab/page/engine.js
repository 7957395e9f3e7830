// Wraps the WebAssembly engine (lab/wasm), which holds one run at a time.

const modules = new Map();

/** The engine rejected a request without changing any state. The message gives the reason. */
export class Refusal extends Error {}

/** The engine panicked and the run is lost. Call `open` to start a new one. */
export class Panic extends Error {}

async function compile(build) {
  const response = await fetch(new URL(`../built/${build}.wasm`, import.meta.url));
  if (!response.ok) throw new Refusal(`built/${build}.wasm is missing; run \`make lab\` to build it`);
  // Streaming compilation requires a media type that not every web server sends.
  return WebAssembly.compile(await response.arrayBuffer());
}

export class Engine {
  #module;
  #exports;
  #answer;

  /** Loads the interactive engine. Pass "seeds" or a mutant name to load a larger build that can also run seeds. */
  static async load(name) {
    const build = name ?? 'engine';
    const module = modules.get(build) ?? (await compile(build));
    modules.set(build, module);
    return new Engine(module);
  }

  constructor(module) {
    this.#module = module;
  }

  /**
   * Starts a run at time 0: `{seed, with, without, group}` as in raft-sim, or `{seed, servers}` for manual control.
   */
  open(opening) {
    const text = (address, length) => new TextDecoder().decode(this.#bytes(address, length));
    const answer = (address, length) => (this.#answer = JSON.parse(text(address, length)));
    const panicked = (address, length) => {
      const panic = new Panic(text(address, length));
      this.#exports = undefined;
      throw panic;
    };
    this.#exports ??= new WebAssembly.Instance(this.#module, { page: { answer, panicked } }).exports;
    this.#ask({ open: opening });
  }

  /** Runs up to a time in milliseconds. Returns whether the run is over. */
  advance(until) {
    return Boolean(this.#exports.advance(until));
  }

  /** Performs an `Act` (see raft-sim/src/interactive/acts.rs), such as `{kill: {server: 2}}`. */
  act(act) {
    this.#ask({ act });
  }

  /** Returns the current `Scene` (see raft-sim/src/interactive/scene.rs). */
  scene() {
    return this.#ask('scene');
  }

  #bytes(address, length) {
    return new Uint8Array(this.#exports.memory.buffer, address >>> 0, length);
  }

  #ask(request) {
    const bytes = new TextEncoder().encode(JSON.stringify(request));
    this.#bytes(this.#exports.reserve(bytes.length), bytes.length).set(bytes);
    this.#exports.handle();
    if ('Err' in this.#answer) throw new Refusal(this.#answer.Err);
    return this.#answer.Ok;
  }
}
