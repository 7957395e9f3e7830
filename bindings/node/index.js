// A Raft consensus engine for Node.js. index.d.ts documents every class and method.
'use strict';

const { Client } = require('./client');
const { Kv } = require('./kv');
const {
  RaftError,
  Rejected,
  bytes,
  call,
  copyOf,
  errorOf,
  checkTimeout,
  native,
  openServer,
  startGroup,
  toRaftError,
  encodeSettings,
} = require('./native');
const { Batcher, Requests, read64, wordsOf } = require('./requests');
const types = require('./types');

const { COMMAND, ERR, OUTCOME, CHANGE, MEMBER, WORK, WORK_ITEM, WORK_RESULT } = types;

const SNAPSHOT_BYTES = 256 << 10;
const TIMEOUT_MS = 60_000;
// The timeout value that means no limit.
const NEVER = -1;

/** One committed command. */
class Command {
  constructor(words, at, data, client, woken) {
    this.revision = read64(words, at + WORK_ITEM.REVISION);
    this.term = read64(words, at + WORK_ITEM.TERM);
    this.data = data;
    this.client = client;
    this.isTick = (words[at + WORK_ITEM.FLAGS] & COMMAND.TICK) !== 0;
    this.version = words[at + WORK_ITEM.VERSION];
    this._woken = woken;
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

  wake(key) {
    const copied = copyOf(key);
    this._woken?.push(copied);
  }
}

/** Returned by a query to stay pending. */
class Wait {
  constructor(prefix) {
    this.prefix = copyOf(prefix);
  }
}

/** Converts a thrown value, or one of its properties, to a string. The conversion itself can throw. */
function textOf(error, property) {
  try {
    return String(error?.[property] ?? error);
  } catch {
    return 'an unprintable value';
  }
}

/** Wraps an application callback so that its exceptions are printed instead of interrupting the library. */
const guarded =
  (name, method) =>
  (...args) => {
    try {
      method(...args);
    } catch (error) {
      console.error(`libraft: \`${name}\` failed:`, error);
    }
  };

/** Returns the result of a state machine method, or throws if the result is a promise. */
function requireSync(method, value) {
  if (typeof value?.then === 'function') throw new TypeError(`${method} returned a promise: it must not be async`);
  return value;
}

const answerOf = (method, value) => copyOf(requireSync(method, value));

/** Validates and returns a state machine's oldest supported version and current version. */
function versionsOf({ oldestVersion = 0, version = 0 }) {
  if (![oldestVersion, version].every((number) => Number.isInteger(number) && number >= 0 && number < 2 ** 32)) {
    throw new TypeError('version and oldestVersion must be integers from 0 to 2 ** 32 - 1');
  }
  return [oldestVersion, version];
}

/** Encodes a state machine's deadline for the addon, or returns undefined if there is none. */
function deadlineOf(machine) {
  const deadline = requireSync('deadline', machine.deadline?.());
  if (deadline === undefined || deadline === null) return undefined;

  const times = [deadline.logTime, deadline.wallTime];
  const never = 2n ** 64n - 1n;
  if (typeof deadline !== 'object' || !times.every((time) => time === undefined || typeof time === 'bigint')) {
    throw new TypeError('deadline must return nothing, or an object whose logTime or wallTime is a bigint');
  }
  return Buffer.from(
    BigUint64Array.from(times, (time = never) => (time < 0n ? 0n : time > never ? never : time)).buffer,
  );
}

class Session {
  constructor(node) {
    this._batcher = new Batcher(node, 'propose', call('newSession', node._handle));
  }

  propose(data, options) {
    return this._batcher.propose(data, options);
  }
}

class Node extends Requests {
  static async open(config, machine) {
    for (const method of ['apply', 'snapshot', 'restore']) {
      if (typeof machine[method] !== 'function') throw new TypeError(`the state machine must implement ${method}`);
    }

    const node = new Node();
    const deadline = deadlineOf(machine);
    const versions = versionsOf(machine);
    const { appliedRevision: applied = 0 } = machine;
    if (!Number.isSafeInteger(applied) || applied < 0)
      throw new TypeError('appliedRevision must be a non-negative integer');

    node._server = await openServer(config);
    node._machine = machine;
    node._log = guarded(
      'log',
      config.log ?? ((level, message) => level !== 'info' && console.error(`libraft: ${message}`)),
    );
    node._ended = new Promise((resolve) => {
      node._poller = native.poll(node._server, 0, (work) => (work ? node._dispatch(work) : resolve()));
    });

    try {
      node._handle = startGroup(node._server, config, undefined, deadline, versions, applied);
    } catch (error) {
      await node.close();
      throw error;
    }
    return node;
  }

  constructor() {
    super('server');
    this._batcher = new Batcher(this, 'propose');
  }

  // ---- Requests ----

  propose(data, options) {
    return this._batcher.propose(data, options);
  }

  session() {
    this._checkOpen();
    return new Session(this);
  }

  async query(request, options) {
    return (await this._read('read', copyOf(request), options)).result;
  }

  async readBarrier(options) {
    return (await this._read('read', undefined, options)).revision;
  }

  async snapshot() {
    return (await this._submit(this._call('operate', 0, 0, NEVER))).revision;
  }

  async backup(path, { timeoutMs = TIMEOUT_MS } = {}) {
    this._checkOpen();
    await call('backup', this._handle, path, checkTimeout(timeoutMs)).catch((error) =>
      Promise.reject(toRaftError(error)),
    );
  }

  async changeMembers(changes, { timeoutMs = TIMEOUT_MS } = {}) {
    if (!Array.isArray(changes)) throw new TypeError('`changes` must be an array');
    await this._submit(this._call('change', changes.map(changeRow), checkTimeout(timeoutMs)));
  }

  async cancelChange() {
    await this._submit(this._call('operate', 1, 0, NEVER));
  }

  async transferLeadership(to = 0) {
    await this._submit(this._call('operate', 2, to, TIMEOUT_MS));
  }

  async cancelTransfer() {
    await this._submit(this._call('operate', 3, 0, NEVER));
  }

  async checkConsistency() {
    await this._submit(this._call('operate', 4, 0, TIMEOUT_MS));
    return this.status().checkResult;
  }

  async delete() {
    await this._submit(this._call('operate', 5, 0, TIMEOUT_MS)).catch((error) => {
      if (error.code !== 'deleted') throw error;
    });
  }

  time() {
    this._checkOpen();
    const now = call('time', this._handle);
    return { logTime: now.readBigUInt64LE(0), wallTime: now.readBigUInt64LE(8) };
  }

  set(settings) {
    this._checkOpen();
    call('set', this._server, encodeSettings(settings));
  }

  status() {
    this._checkOpen();
    return types.readGroupStatus(call('status', this._handle));
  }

  members() {
    this._checkOpen();
    return call('members', this._handle).map((parts) => types.readMember(...parts));
  }

  reloadCredentials() {
    this._checkOpen();
    call('reloadCredentials', this._server);
  }

  metrics() {
    this._checkOpen();
    return call('metrics', this._server);
  }

  close() {
    this._closing ??= (async () => {
      try {
        await call('close', this._server);
      } catch (error) {
        throw toRaftError(error);
      }
      await this._ended;
      this._isFreed = true;
      call('free', this._server, this._poller);
    })();
    return this._closing;
  }

  // ---- Tasks from the library ----

  _dispatch(work) {
    if (work.kind === WORK.COMPLETIONS || work.kind === WORK.EVENT || work.kind === WORK.END) {
      // These tasks do not produce a result.
      native.done(work.handle, undefined, 0, undefined, undefined);
      if (work.kind === WORK.COMPLETIONS) this._complete(work);
      if (work.kind === WORK.EVENT) this._event(work);
      return;
    }

    const answer = { results: [], keys: [], data: [], localProposals: [], failure: undefined };
    try {
      this._execute(work, answer);
      if (work.kind === WORK.APPLY || work.kind === WORK.RESTORE || work.kind === WORK.UPGRADE)
        answer.deadline = deadlineOf(this._machine);
    } catch (error) {
      this._log('error', `the state machine failed: ${textOf(error, 'stack')}`);
      answer.failure = textOf(error);
    }

    this._done(work, answer);
  }

  _done(work, { results, keys, data, localProposals, failure, deadline }) {
    const words = new Uint32Array(WORK_RESULT.WORDS * (results.length + keys.length));
    let offset = 0;
    [...results, ...keys].forEach(({ length, rejected }, i) => {
      const at = WORK_RESULT.WORDS * i;
      words[at + WORK_RESULT.OFFSET] = offset;
      words[at + WORK_RESULT.LENGTH] = length;
      words[at + WORK_RESULT.REJECTION_CODE] = rejected?.rejectionCode ?? 0;
      words[at + WORK_RESULT.IS_REJECTED] = rejected ? 1 : 0;
      offset += length;
    });

    const table = Buffer.from(words.buffer);
    const all = Buffer.concat([...data, ...keys]);
    try {
      call('done', work.handle, table, results.length, all, failure, keys.length, deadline);
      if (failure === undefined) localProposals.forEach((proposal) => this._completeLocal(proposal, words, all));
    } catch (error) {
      this._log('error', `the state machine returned an invalid result: ${error.message}`);
      call('done', work.handle, undefined, 0, undefined, error.message);
    }
  }

  /** Completes a locally proposed command directly from the state machine's result. */
  _completeLocal({ tag, position, revision, term }, words, data) {
    const settle = this._pending.get(tag);
    this._pending.delete(tag);
    const at = WORK_RESULT.WORDS * position;
    const offset = words[at + WORK_RESULT.OFFSET];
    const result = data.subarray(offset, offset + words[at + WORK_RESULT.LENGTH]);
    if (words[at + WORK_RESULT.IS_REJECTED] === 0) settle?.(undefined, { result, revision, term });
    else
      settle?.(
        errorOf(result.toString(), ERR.REJECTED, OUTCOME.APPLIED, 0, words[at + WORK_RESULT.REJECTION_CODE] | 0),
      );
  }

  _event({ event, message }) {
    const decoded = types.readEvent(event, message);
    const isError = ['group-stopped', 'server-stopped', 'diverged'].includes(decoded.kind);
    const isWarning = ['refused', 'warning'].includes(decoded.kind);
    this._log(isError ? 'error' : isWarning ? 'warning' : 'info', message);
    guarded('event', () => this._machine.event?.(decoded))();
  }

  _execute(work, answer) {
    const machine = this._machine;
    switch (work.kind) {
      case WORK.APPLY:
        answerEach(work, answer, 'apply', (command) => machine.apply(command));
        break;
      case WORK.VALIDATE:
        if (machine.validate === undefined) break;
        answerEach(
          work,
          answer,
          'validate',
          ({ client, data }) => void requireSync('validate', machine.validate(client, data)),
        );
        break;
      case WORK.QUERY: {
        if (machine.query === undefined) throw new Error('the state machine does not implement query');
        const { client, mayWait, waitedThrough, revision } = work;
        const response = machine.query(work.data, {
          client,
          mayWait,
          waitedThrough,
          revision,
          wait: (prefix) => new Wait(prefix),
        });
        if (response instanceof Wait) answer.keys.push(response.prefix);
        else answer.data.push(answerOf('query', response));
        break;
      }
      case WORK.DIGEST:
        answer.data.push(answerOf('digest', machine.digest?.()));
        break;
      case WORK.RESTORE:
        requireSync('restore', machine.restore(chunks(work.handle), wordsOf(work.items)[WORK_ITEM.VERSION]));
        break;
      case WORK.SET_GROUP_VERSION:
        requireSync('setGroupVersion', machine.setGroupVersion?.(wordsOf(work.items)[WORK_ITEM.VERSION]));
        break;
      case WORK.UPGRADE:
        requireSync(
          'upgrade',
          machine.upgrade?.(wordsOf(work.items)[WORK_ITEM.VERSION], read64(wordsOf(work.items), WORK_ITEM.REVISION)),
        );
        break;
      case WORK.SNAPSHOT:
        this._write(work.writer, () => machine.snapshot(), answer);
        break;
      default:
        throw new Error(`unsupported work kind ${work.kind}`);
    }
  }

  /** Captures a snapshot synchronously, then writes it in the background while further commands are applied. */
  _write(writer, snapshot, answer) {
    let captured;
    try {
      captured = snapshot();
      if (typeof captured !== 'string' && !captured?.[Symbol.iterator] && !captured?.[Symbol.asyncIterator]) {
        throw new TypeError('snapshot must return a string, a Buffer, or an iterable of these');
      }
    } catch (error) {
      answer.failure = textOf(error);
      return call('endSnapshot', writer, answer.failure);
    }

    const write = async () => {
      const isWhole = typeof captured === 'string' || ArrayBuffer.isView(captured);
      for await (const chunk of isWhole ? [captured] : captured) await native.writeSnapshot(writer, bytes(chunk));
    };
    write().then(
      () => call('endSnapshot', writer, undefined),
      (error) => call('endSnapshot', writer, textOf(error)),
    );
  }
}

/** Calls `method` for each command in a task and collects the results in `answer`. */
function answerEach(work, answer, name, method) {
  for (let i = 0, at = 0, words = wordsOf(work.items); i < work.count; i++, at += WORK_ITEM.WORDS) {
    const [from, clientLength] = [read64(words, at + WORK_ITEM.OFFSET), words[at + WORK_ITEM.CLIENT_LENGTH]];
    const client = clientLength === 0 ? '' : work.data.toString('utf8', from - clientLength, from);
    // Copy each command separately, so that retaining one does not keep the whole batch alive.
    const data = Buffer.from(work.data.subarray(from, from + read64(words, at + WORK_ITEM.LENGTH)));
    const command = new Command(words, at, data, client, work.mayWait ? answer.keys : undefined);

    let result;
    let rejected;
    try {
      result = answerOf(name, method(command));
    } catch (error) {
      if (!(error instanceof Rejected)) throw error;
      [rejected, result] = [error, Buffer.from(error.message)];
    }

    answer.results.push({ length: result.length, rejected });
    answer.data.push(result);
    if (words[at + WORK_ITEM.OUTCOME] === OUTCOME.APPLIED) {
      const [tag, position] = [read64(words, at + WORK_ITEM.TAG), answer.results.length - 1];
      answer.localProposals.push({ tag, position, revision: command.revision, term: command.term });
    }
  }
}

/** Yields the chunks of the snapshot being restored. */
function* chunks(work) {
  for (
    let chunk = call('readSnapshot', work, SNAPSHOT_BYTES);
    chunk.length > 0;
    chunk = call('readSnapshot', work, SNAPSHOT_BYTES)
  ) {
    yield chunk;
  }
}

function changeRow({ add, remove, set, address, metadata, learner, priority }) {
  const role = learner === undefined ? 0 : learner ? MEMBER.LEARNER : MEMBER.VOTER;
  if (add !== undefined)
    return [CHANGE.ADD, add, role || MEMBER.VOTER, priority ?? 1, address, metadata && bytes(metadata)];
  if (remove !== undefined) return [CHANGE.REMOVE, remove, 0, 0, undefined, undefined];
  if (set !== undefined && role !== 0) return [CHANGE.SET_ROLE, set, role, 0, undefined, undefined];
  if (set !== undefined && priority !== undefined) return [CHANGE.SET_PRIORITY, set, 0, priority, undefined, undefined];
  if (set !== undefined && address !== undefined) return [CHANGE.SET_ADDRESS, set, 0, 0, address, undefined];
  if (set !== undefined && metadata !== undefined) return [CHANGE.SET_METADATA, set, 0, 0, undefined, bytes(metadata)];
  throw new TypeError('invalid membership change: expected `add`, `remove`, or `set` with one property to change');
}

const generateSecret = () => call('secret');
const version = native.version();
const EXISTING_DATA = 1;

// Keep this a literal list of names, or `import { Node } from 'raft-engine'` will not find them.
module.exports = { Client, EXISTING_DATA, Kv, Node, RaftError, Rejected, Session, generateSecret, version };
