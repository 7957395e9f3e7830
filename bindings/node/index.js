// A Raft consensus engine for Node.js. index.d.ts documents every class and method.
'use strict';

const { Client } = require('./client');
const { NOTHING, RaftError, Rejected, bytes, call, copyOf, errorOf, limitOf, native, openServer, startGroup, translated } = require('./native');
const types = require('./types');

const { ERR, OUTCOME, READ, CHANGE, MEMBER, WORK, WORK_ITEM, WORK_RESULT } = types;

const SNAPSHOT_BYTES = 256 << 10;
const TIMEOUT_MS = 60_000;
// A request without a limit.
const NEVER = -1;

/** Reads a number of 64 bits. None that the library gives is as long as 2^53, except times. */
const read64 = (words, at) => words[at] + words[at + 1] * 0x1_0000_0000;

/** The 32-bit words of the items of a piece of work. */
const wordsOf = (items) => new Uint32Array(items.buffer, items.byteOffset, items.length / 4);

/** One committed command. */
class Command {
  constructor(words, at, data) {
    this.revision = read64(words, at + WORK_ITEM.REVISION);
    this.term = read64(words, at + WORK_ITEM.TERM);
    this.data = data;
    const log = at + WORK_ITEM.LOG_TIME;
    const wall = at + WORK_ITEM.WALL_TIME;
    this._time = [words[log], words[log + 1], words[wall], words[wall + 1]];
  }

  get logTime() {
    return BigInt(this._time[0]) + (BigInt(this._time[1]) << 32n);
  }

  get wallTime() {
    return BigInt(this._time[2]) + (BigInt(this._time[3]) << 32n);
  }
}

/** The text of what the program has thrown, or of a property of it. That can be any value, also one without a text. */
function textOf(error, property) {
  try {
    return String(error?.[property] ?? error);
  } catch {
    return 'a value without a text';
  }
}

/** Returns a function of the program that may fail: the library's work goes on, and the exception is on the terminal. */
const guarded = (name, method) => (...given) => {
  try {
    method(...given);
  } catch (error) {
    console.error(`libraft: \`${name}\` failed:`, error);
  }
};

/** Returns what a method of the state machine returned, unless it has not ended yet. */
function ended(method, value) {
  if (typeof value?.then === 'function') throw new TypeError(`${method} returned a promise: it must not be async`);
  return value;
}

const answerOf = (method, value) => copyOf(ended(method, value));

/** Proposals that are made in one iteration of the event loop, and go to the library together. */
class Gathering {
  constructor(group, session) {
    this.group = group;
    this.session = session;
    this.commands = [];
  }

  add(data, timeoutMs, settle) {
    if (this.commands.length > 0 && this.timeoutMs !== timeoutMs) this.flush();
    if (this.commands.length === 0) queueMicrotask(() => this.flush());
    this.timeoutMs = timeoutMs;
    this.commands.push({ data, settle });
  }

  flush() {
    const { commands, timeoutMs } = this;
    if (commands.length === 0) return;
    this.commands = [];
    const ends = Buffer.allocUnsafe(8 * commands.length);
    let end = 0;
    commands.forEach(({ data }, i) => ends.writeBigUInt64LE(BigInt((end += data.length)), 8 * i));
    const first = this.group._register(commands.map(({ settle }) => settle));
    try {
      this.group._check();
      const data = Buffer.concat(commands.map((command) => command.data), end);
      call('propose', this.group._handle, this.session, first, data, ends, timeoutMs);
    } catch (error) {
      // One that is too long is refused with all others: each is on its own then.
      const isBatch = commands.length > 1 && error.code === 'too-large';
      commands.forEach(({ data, settle }, i) => {
        this.group._pending.delete(first + i);
        if (!isBatch) return settle(error);
        this.add(data, timeoutMs, settle);
        this.flush();
      });
    }
  }
}

class Session {
  constructor(group) {
    this._gathering = new Gathering(group, call('newSession', group._handle));
  }

  async propose(data, { timeoutMs = Infinity, signal } = {}) {
    const [copied, limit] = [copyOf(data), limitOf(timeoutMs)];
    return await this._gathering.group._ask((settle) => this._gathering.add(copied, limit, settle), signal);
  }
}

class Node {
  static async open(config, machine) {
    for (const method of ['apply', 'snapshot', 'restore']) {
      if (typeof machine[method] !== 'function') throw new TypeError(`the state machine has no method ${method}`);
    }
    const node = new Node();
    node._server = await openServer(config);
    node._machine = machine;
    node._log = guarded('log', config.log ?? ((level, message) => level !== 'info' && console.error(`libraft: ${message}`)));
    node._ended = new Promise((resolve) => {
      node._poller = native.poll(node._server, (work) => (work ? node._take(work) : resolve()));
    });
    try {
      node._handle = startGroup(node._server, config);
    } catch (error) {
      await node.close();
      throw error;
    }
    return node;
  }

  constructor() {
    this._pending = new Map();
    this._tag = 0;
    this._isClosed = false;
    this._isFreed = false;
    this._gathering = new Gathering(this, undefined);
  }

  // ---- Requests ----

  _check() {
    if (this._isFreed) throw new RaftError('the server is closed', ERR.CLOSED, OUTCOME.NOT_APPLIED);
  }

  /** Gives waiting requests consecutive tags, and returns the first of them. */
  _register(settles) {
    const first = this._tag + 1;
    for (const settle of settles) this._pending.set(++this._tag, settle);
    return first;
  }

  /** Makes a request, and returns its end. */
  _ask(send, signal = undefined) {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const onAbort = () => reject(signal.reason);
      signal?.addEventListener('abort', onAbort, { once: true });
      send((error, end) => {
        signal?.removeEventListener('abort', onAbort);
        if (error) reject(error);
        else resolve(end);
      });
    });
  }

  _call(method, ...given) {
    return (settle) => {
      const tag = this._register([settle]);
      try {
        this._check();
        call(method, this._handle, tag, ...given);
      } catch (error) {
        this._pending.delete(tag);
        settle(error);
      }
    };
  }

  async propose(data, { timeoutMs = Infinity, signal } = {}) {
    const [copied, limit] = [copyOf(data), limitOf(timeoutMs)];
    return await this._ask((settle) => this._gathering.add(copied, limit, settle), signal);
  }

  session() {
    this._check();
    return new Session(this);
  }

  async query(request, options) {
    return (await this._read(copyOf(request), options)).result;
  }

  async readBarrier(options) {
    return (await this._read(undefined, options)).revision;
  }

  _read(request, { consistency = 'linearizable', atLeast = 0, timeoutMs = Infinity, signal } = {}) {
    return this._ask(this._call('read', consistencyOf(consistency, atLeast), atLeast, request, limitOf(timeoutMs)), signal);
  }

  async snapshot() {
    return (await this._ask(this._call('operate', 0, 0, NEVER))).revision;
  }

  async changeMembers(...changes) {
    await this._ask(this._call('change', changes.map(changeRow), TIMEOUT_MS));
  }

  async cancelChange() {
    await this._ask(this._call('operate', 1, 0, NEVER));
  }

  async transferLeadership(to = 0) {
    await this._ask(this._call('operate', 2, to, TIMEOUT_MS));
  }

  async cancelTransfer() {
    await this._ask(this._call('operate', 3, 0, NEVER));
  }

  async checkConsistency() {
    await this._ask(this._call('operate', 4, 0, TIMEOUT_MS));
    return this.status().checkResult;
  }

  status() {
    this._check();
    return types.readGroupStatus(call('status', this._handle));
  }

  members() {
    this._check();
    return call('members', this._handle).map((parts) => types.readMember(...parts));
  }

  reloadCredentials() {
    this._check();
    call('reloadCredentials', this._server);
  }

  metrics() {
    this._check();
    return call('metrics', this._server);
  }

  close() {
    this._closing ??= (async () => {
      try {
        await call('close', this._server);
      } catch (error) {
        throw translated(error);
      }
      await this._ended;
      this._isFreed = true;
      call('free', this._server, this._poller);
    })();
    return this._closing;
  }

  // ---- Work of the library ----

  _take(work) {
    if (work.kind === WORK.COMPLETIONS || work.kind === WORK.EVENT || work.kind === WORK.END) {
      // These need no answer.
      native.done(work.handle, undefined, 0, undefined, undefined);
      if (work.kind === WORK.COMPLETIONS) this._complete(work);
      if (work.kind === WORK.EVENT) this._event(work);
      return;
    }
    const answer = { results: [], data: [], owns: [], failure: undefined };
    try {
      this._carryOut(work, answer);
    } catch (error) {
      this._log('error', `the state machine failed: ${textOf(error, 'stack')}`);
      answer.failure = textOf(error);
    }
    this._done(work, answer);
  }

  _done(work, { results, data, owns, failure }) {
    const words = new Uint32Array(WORK_RESULT.WORDS * results.length);
    let offset = 0;
    results.forEach(({ length, rejected }, i) => {
      const at = WORK_RESULT.WORDS * i;
      words[at + WORK_RESULT.OFFSET] = offset;
      words[at + WORK_RESULT.LENGTH] = length;
      words[at + WORK_RESULT.REJECTION_CODE] = rejected?.rejectionCode ?? 0;
      words[at + WORK_RESULT.IS_REJECTED] = rejected ? 1 : 0;
      offset += length;
    });
    const table = Buffer.from(words.buffer);
    const all = Buffer.concat(data);
    try {
      call('done', work.handle, table, results.length, all, failure);
      if (failure === undefined) owns.forEach((own) => this._answer(own, words, all));
    } catch (error) {
      this._log('error', `the state machine gave a wrong answer: ${error.message}`);
      call('done', work.handle, undefined, 0, undefined, error.message);
    }
  }

  /** The answer to a command that was proposed here is its completion. */
  _answer({ tag, position, revision, term }, words, data) {
    const settle = this._pending.get(tag);
    this._pending.delete(tag);
    const at = WORK_RESULT.WORDS * position;
    const offset = words[at + WORK_RESULT.OFFSET];
    const result = data.subarray(offset, offset + words[at + WORK_RESULT.LENGTH]);
    if (words[at + WORK_RESULT.IS_REJECTED] === 0) settle?.(undefined, { result, revision, term });
    else settle?.(errorOf(result.toString(), ERR.REJECTED, OUTCOME.APPLIED, 0, words[at + WORK_RESULT.REJECTION_CODE] | 0));
  }

  _complete({ count, items, data }) {
    const words = wordsOf(items);
    for (let i = 0, at = 0; i < count; i++, at += WORK_ITEM.WORDS) {
      const tag = read64(words, at + WORK_ITEM.TAG);
      const settle = this._pending.get(tag);
      if (settle === undefined) continue;
      this._pending.delete(tag);
      const [from, length] = [read64(words, at + WORK_ITEM.OFFSET), read64(words, at + WORK_ITEM.LENGTH)];
      const [status, code] = [words[at + WORK_ITEM.STATUS] | 0, words[at + WORK_ITEM.REJECTION_CODE] | 0];
      const result = length === 0 ? NOTHING : data.subarray(from, from + length);
      if (status === 0) {
        const [revision, term] = [read64(words, at + WORK_ITEM.REVISION), read64(words, at + WORK_ITEM.TERM)];
        settle(undefined, { result, revision, term });
      } else {
        const leader = read64(words, at + WORK_ITEM.LEADER);
        settle(errorOf(result.toString(), status, words[at + WORK_ITEM.OUTCOME], leader, code));
      }
    }
  }

  _event({ event, message }) {
    const given = types.readEvent(event, message);
    const isError = ['group-stopped', 'server-stopped', 'diverged'].includes(given.kind);
    const isWarning = ['refused', 'warning'].includes(given.kind);
    this._log(isError ? 'error' : isWarning ? 'warning' : 'info', message);
    guarded('event', () => this._machine.event?.(given))();
  }

  _carryOut(work, answer) {
    const machine = this._machine;
    switch (work.kind) {
      case WORK.APPLY:
        for (let i = 0, at = 0, words = wordsOf(work.items); i < work.count; i++, at += WORK_ITEM.WORDS) {
          const from = read64(words, at + WORK_ITEM.OFFSET);
          // A copy for each command: one that is kept must not hold the memory of all.
          const data = Buffer.from(work.data.subarray(from, from + read64(words, at + WORK_ITEM.LENGTH)));
          const command = new Command(words, at, data);
          let result;
          let rejected;
          try {
            result = answerOf('apply', machine.apply(command));
          } catch (error) {
            if (!(error instanceof Rejected)) throw error;
            [rejected, result] = [error, Buffer.from(error.message)];
          }
          answer.results.push({ length: result.length, rejected });
          answer.data.push(result);
          if (words[at + WORK_ITEM.OUTCOME] === OUTCOME.APPLIED) {
            const [tag, position] = [read64(words, at + WORK_ITEM.TAG), answer.results.length - 1];
            answer.owns.push({ tag, position, revision: command.revision, term: command.term });
          }
        }
        break;
      case WORK.QUERY:
        if (machine.query === undefined) throw new Error('the state machine has no method query');
        answer.data.push(answerOf('query', machine.query(work.data)));
        break;
      case WORK.DIGEST:
        answer.data.push(answerOf('digest', machine.digest?.()));
        break;
      case WORK.RESTORE:
        ended('restore', machine.restore(pieces(work.handle)));
        break;
      case WORK.SNAPSHOT:
        this._write(work.writer, () => machine.snapshot(), answer);
        break;
      default:
        throw new Error(`this version does not know work of kind ${work.kind}`);
    }
  }

  /** Begins a snapshot now, and writes it while more commands are applied. */
  _write(writer, snapshot, answer) {
    let taken;
    try {
      taken = snapshot();
      if (typeof taken !== 'string' && !taken?.[Symbol.iterator] && !taken?.[Symbol.asyncIterator]) {
        throw new TypeError('snapshot must return a string, a Buffer, or an iterable of these');
      }
    } catch (error) {
      answer.failure = textOf(error);
      return call('endSnapshot', writer, answer.failure);
    }
    const write = async () => {
      const isWhole = typeof taken === 'string' || ArrayBuffer.isView(taken);
      for await (const piece of isWhole ? [taken] : taken) await native.writeSnapshot(writer, bytes(piece));
    };
    write().then(
      () => call('endSnapshot', writer, undefined),
      (error) => call('endSnapshot', writer, textOf(error)),
    );
  }
}

/** The pieces of the snapshot to restore. */
function* pieces(work) {
  for (let piece = call('readSnapshot', work, SNAPSHOT_BYTES); piece.length > 0; piece = call('readSnapshot', work, SNAPSHOT_BYTES)) {
    yield piece;
  }
}

function consistencyOf(name, atLeast) {
  if (atLeast > 0) return READ.AT_LEAST;
  const found = { linearizable: READ.LINEARIZABLE, lease: READ.LEASE, stale: READ.STALE }[name];
  if (found === undefined) throw new TypeError(`consistency is linearizable, lease or stale, and not ${name}`);
  return found;
}

function changeRow({ add, remove, set, address, metadata, learner, priority }) {
  const role = learner === undefined ? 0 : learner ? MEMBER.LEARNER : MEMBER.VOTER;
  if (add !== undefined) return [CHANGE.ADD, add, role || MEMBER.VOTER, priority ?? 1, address, metadata && bytes(metadata)];
  if (remove !== undefined) return [CHANGE.REMOVE, remove, 0, 0, undefined, undefined];
  if (set !== undefined && role !== 0) return [CHANGE.SET_ROLE, set, role, 0, undefined, undefined];
  if (set !== undefined && priority !== undefined) return [CHANGE.SET_PRIORITY, set, 0, priority, undefined, undefined];
  if (set !== undefined && address !== undefined) return [CHANGE.SET_ADDRESS, set, 0, 0, address, undefined];
  if (set !== undefined && metadata !== undefined) return [CHANGE.SET_METADATA, set, 0, 0, undefined, bytes(metadata)];
  throw new TypeError('a change has `add`, `remove`, or `set` with one thing to change');
}

const generateSecret = () => call('secret');
const version = native.version();

// `import { Node } from 'libraft'` finds only names that are written like this.
module.exports = { Client, Node, RaftError, Rejected, generateSecret, version };
