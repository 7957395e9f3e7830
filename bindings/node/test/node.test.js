'use strict';

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { test } = require('node:test');
const { Worker } = require('node:worker_threads');

const { EXISTING_DATA, Node, RaftError, Rejected, generateSecret } = require('..');

const TIMEOUT_MS = 60_000;

/** Records the data of every command. `apply` returns the number of commands recorded so far. */
class Journal {
  applied = [];
  restored = 0;

  apply({ data, wallTime }) {
    assert.ok(Math.abs(Number(wallTime / 1_000_000n) - Date.now()) < 600_000, 'wallTime must track the system clock');
    const text = data.toString();
    if (text === 'reject') throw new Rejected('on request', 7);
    if (text === 'fail') throw new Error('failure on request');
    this.applied.push(text);
    return String(this.applied.length);
  }

  query() {
    return String(this.applied.length);
  }

  digest() {
    return String(this.applied.length);
  }

  snapshot() {
    const copied = [...this.applied];
    return (function* () {
      for (const text of copied) yield `${JSON.stringify(text)}\n`;
    })();
  }

  restore(chunks) {
    const lines = Buffer.concat([...chunks])
      .toString()
      .split('\n');
    this.applied = lines.slice(0, -1).map((line) => JSON.parse(line));
    this.restored++;
  }
}

async function addresses(count) {
  const servers = Array.from({ length: count }, () => net.createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const found = Object.fromEntries(servers.map((server, i) => [i + 1, `127.0.0.1:${server.address().port}`]));
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return found;
}

/** Returns a function that opens nodes in a temporary directory. They are closed when the test finishes. */
function opener(t) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  const nodes = [];
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.close()));
    fs.rmSync(directory, { recursive: true });
  });

  return async (id, members, machine, more = {}) => {
    const settings = { segment_bytes: 1 << 20, log_target_bytes: 16 << 20, ...more.settings };
    const config = {
      cluster: 'test',
      id,
      dataDir: path.join(directory, String(id)),
      members,
      log() {},
      ...more,
      settings,
    };
    const node = await Node.open(config, machine);
    nodes.push(node);
    return node;
  };
}

async function waitUntil(condition) {
  const end = Date.now() + TIMEOUT_MS;
  while (!condition()) {
    assert.ok(Date.now() < end, 'timed out waiting for the condition');
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

test('a timeout is a number from 0 to Infinity', { timeout: TIMEOUT_MS }, async (t) => {
  const node = await opener(t)(1, await addresses(1), new Journal());
  for (const timeoutMs of [-1, NaN, null, '5000']) {
    await assert.rejects(node.propose('a', { timeoutMs }), TypeError);
    await assert.rejects(node.session().propose('a', { timeoutMs }), TypeError);
    await assert.rejects(node.readBarrier({ timeoutMs }), TypeError);
  }
  assert.equal(String((await node.propose('a', { timeoutMs: Infinity })).result), '1');
});

/** Has one timer, which any command sets. */
class Alarm {
  due = undefined;
  ticks = [];

  apply({ isTick, wallTime }) {
    if (isTick) this.ticks.push(wallTime - this.due);
    this.due = isTick ? undefined : wallTime + 1_000_000_000n;
  }

  deadline() {
    return { wallTime: this.due };
  }

  snapshot() {
    return String(this.due ?? 0);
  }

  restore(chunks) {
    this.due = BigInt(Buffer.concat([...chunks]).toString()) || undefined;
  }
}

test('a timer fires after a restore and after a command', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members, machine] = [opener(t), await addresses(1), new Alarm()];
  let node = await open(1, members, new Alarm());
  await node.propose('');
  await node.snapshot();
  await node.close();

  node = await open(1, members, machine);
  for (const count of [1, 2]) {
    await waitUntil(() => machine.ticks.length === count);
    assert.ok(machine.ticks.at(-1) >= 0n, 'the timer must not fire early');
    await node.propose('');
    assert.ok(node.time().wallTime >= machine.due - 1_000_000_000n);
  }
});

/** Returns a state machine that records the version passed to each callback and returns that trace from `apply`. */
function versioned(oldestVersion, version) {
  let trace = '';
  let groupVersion;
  return {
    oldestVersion,
    version,
    setGroupVersion: (to) => void (groupVersion = to),
    apply: (command) => {
      assert.equal(groupVersion, command.version);
      return (trace += `apply ${command.version};`);
    },
    upgrade: (to) => void (trace += `upgrade ${to};`),
    restore: (_, taken) => void (trace = `restore ${taken};`),
    snapshot: () => '',
  };
}

test('a group upgrades one version at a time', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members] = [opener(t), await addresses(1)];
  let node = await open(1, members, versioned(0, 1));
  await node.propose('');
  const [tooNew, next] = await Promise.allSettled([
    node.propose('', { minVersion: 2 }),
    node.propose('', { minVersion: 1 }),
  ]);
  assert.deepEqual([tooNew.reason.code, next.status], ['version-too-low', 'fulfilled']);

  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'backup-'));
  t.after(() => fs.rmSync(directory, { recursive: true }));
  await node.backup(path.join(directory, 'backup'));
  await assert.rejects(node.backup(path.join(directory, 'backup')), { code: 'io' });
  await node.close();

  await assert.rejects(open(1, members, versioned(2, 3)), /continue from version 1/);
  await assert.rejects(open(1, members, versioned(0, -1)), TypeError);

  node = await open(1, members, versioned(1, 3));
  await waitUntil(() => node.status().version === 3);
  assert.equal(String((await node.propose('')).result), 'restore 1;upgrade 2;upgrade 3;apply 3;');
});

test('persistent state receives only later commands', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members] = [opener(t), await addresses(1)];
  let node = await open(1, members, versioned(0, 1));
  const { revision } = await node.propose('');
  await node.propose('');
  await node.close();
  await assert.rejects(open(1, members, { ...versioned(0, 1), appliedRevision: '1' }), TypeError);
  node = await open(1, members, { ...versioned(0, 1), appliedRevision: revision });
  assert.equal(String((await node.propose('')).result), 'apply 1;apply 1;');
});

test('a group starts from existing data or from a backup', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members, empty] = [opener(t), await addresses(2), new Journal()];
  const existing = Object.assign(new Journal(), { applied: ['old'], appliedRevision: EXISTING_DATA });
  await assert.rejects(open(1, members, existing), /would be overwritten/);
  await open(1, members, existing, { adopt: true });
  const node = await open(2, members, empty);
  await node.propose('new');
  assert.deepEqual(empty.applied, ['old', 'new']);

  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  t.after(() => fs.rmSync(directory, { recursive: true }));
  const restore = { path: path.join(directory, 'backup'), group: 1 };
  await node.backup(restore.path);
  const restored = await opener(t)(1, await addresses(1), new Journal(), { restore });
  assert.equal(String((await restored.propose('third')).result), '3');
});

test('settings can be changed and a group can be deleted', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members] = [opener(t), await addresses(1)];
  const node = await open(1, members, new Journal());
  assert.throws(() => node.set({ listen: '127.0.0.1:1' }), { code: 'setting' });
  node.set({ max_entry_bytes: 4096 });
  await assert.rejects(node.propose(Buffer.alloc(5000)), { code: 'too-large' });

  await node.delete();
  await node.delete();
  await assert.rejects(node.propose(''), { code: 'deleted' });
  await node.close();
  await assert.rejects(open(1, members, new Journal()), { code: 'deleted' });
});

test('every request works', { timeout: TIMEOUT_MS }, async (t) => {
  const node = await opener(t)(1, await addresses(1), new Journal());
  const first = await node.propose('a');
  assert.equal(first.result.toString(), '1');
  const results = await Promise.all(
    ['b', Buffer.from('c'), new Uint8Array([100]), ''].map((data) => node.propose(data)),
  );
  assert.deepEqual(
    results.map(({ result }) => result.toString()),
    ['2', '3', '4', '5'],
  );

  await assert.rejects(node.propose('reject'), (error) => {
    assert.ok(error instanceof Rejected);
    return error.message === 'on request' && error.rejectionCode === 7;
  });

  for (const options of [{}, { consistency: 'lease' }, { consistency: 'stale' }, { atLeast: first.revision }]) {
    assert.equal((await node.query('count', options)).toString(), '5');
    assert.ok((await node.readBarrier(options)) >= first.revision);
  }

  assert.equal(await node.checkConsistency(), 'agreed');
  const { role, changePhase, highestId, checkResult, digestIndex, divergedIndex } = node.status();
  assert.deepEqual([role, changePhase, highestId, checkResult, divergedIndex], ['leader', 'none', 1, 'agreed', 0]);
  assert.ok(digestIndex > 0);
  assert.match(node.metrics(), /raft_applied_total/);
  node.reloadCredentials();

  await assert.rejects(node.readBarrier({ atLeast: Number.MAX_SAFE_INTEGER, signal: AbortSignal.timeout(5) }), {
    name: 'TimeoutError',
  });
  await assert.rejects(node.cancelTransfer(), { code: 'invalid-state', outcome: 'not-applied' });
  assert.ok(generateSecret().length > 60);
});

test('a named initial member passes its group settings', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, { 1: listen }] = [opener(t), await addresses(1)];
  const named = (lease_ms) => ({ listen, settings: { name: 'shop', initial_members: `shop=${listen}`, lease_ms } });
  await assert.rejects(open(0, undefined, new Journal(), named(60_000)), /lease/);
  const node = await open(0, undefined, new Journal(), named(50));
  assert.equal((await node.propose('a')).result.toString(), '1');
});

test('an ES module can import each name', async () => {
  const { default: all, ...names } = await import('../index.js');
  for (const name of Object.keys(all)) assert.equal(names[name], all[name]);
});

test('a restart restores snapshot and log', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, one] = [opener(t), await addresses(1)];
  const node = await open(1, one, new Journal());
  const big = 'x'.repeat(1 << 20);
  await node.propose('a');
  await node.propose(big);
  await node.snapshot();
  await assert.rejects(node.snapshot(), { code: 'busy' });
  await node.propose('b');

  await node.close();
  await assert.rejects(node.propose('c'), { code: 'closed' });

  const machine = new Journal();
  await (await open(1, one, machine)).readBarrier();
  assert.deepEqual(machine.applied, ['a', big, 'b']);
  assert.equal(machine.restored, 1);
});

test('a Buffer can be reused immediately', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members] = [opener(t), await addresses(2)];
  const machine = new Journal();
  const result = Buffer.alloc(1);
  machine.apply = (command) => {
    result.write(Journal.prototype.apply.call(machine, command));
    return result;
  };
  machine.query = (request) => request;
  const node = await open(1, members, machine);
  const session = node.session();
  const input = Buffer.alloc(1);
  const reuse = (text, request) => {
    input.write(text);
    return request(input);
  };

  // These requests stay pending until the second server starts.
  const completions = [...'ab'].map((text) => reuse(text, (data) => node.propose(data)));
  const answer = reuse('q', (request) => node.query(request));
  input.write('x');
  await open(2, members, new Journal());
  assert.deepEqual((await Promise.all(completions)).map((end) => end.result.toString()).sort(), ['1', '2']);
  assert.equal((await answer).toString(), 'q');

  completions.push(...[...'cd'].map((text) => reuse(text, (data) => session.propose(data))));
  input.write('x');
  assert.deepEqual((await Promise.all(completions)).map((end) => end.result.toString()).sort(), ['1', '2', '3', '4']);
  assert.deepEqual([...machine.applied].sort(), ['a', 'b', 'c', 'd']);
});

test('a snapshot succeeds after a failed snapshot', { timeout: TIMEOUT_MS }, async (t) => {
  const members = await addresses(1);
  const machine = new Journal();
  const node = await opener(t)(1, members, machine);
  for (const reason of ['', 'x'.repeat(1 << 20), undefined, Object.create(null)]) {
    await node.propose('a');
    machine.snapshot = function* () {
      throw reason;
    };
    await assert.rejects(node.snapshot(), { code: 'callback' });
    machine.snapshot = () => {
      throw reason;
    };
    await assert.rejects(node.snapshot(), { code: 'callback' });
    delete machine.snapshot;
    await node.snapshot();
  }
});

test('an exception stops the group', { timeout: TIMEOUT_MS }, async (t) => {
  const node = await opener(t)(1, await addresses(1), new Journal());
  await assert.rejects(node.propose('fail'), { code: 'stopped', outcome: 'unknown' });
  await waitUntil(() => node.status().stoppedReason.includes('failure on request'));
});

test('an exception in `event` is logged and does not stop the group', { timeout: TIMEOUT_MS }, async (t) => {
  const consoleError = t.mock.method(console, 'error', () => {});
  const machine = new Journal();
  machine.event = () => {
    throw new Error('on request');
  };
  const node = await opener(t)(1, await addresses(1), machine);
  await node.propose('a');
  assert.ok(consoleError.mock.calls.some(({ arguments: [, error] }) => error?.message === 'on request'));
});

test('an exception in `log` is printed and does not mask the original error', { timeout: TIMEOUT_MS }, async (t) => {
  const consoleError = t.mock.method(console, 'error', () => {});
  const log = () => {
    throw new Error('on request');
  };
  const node = await opener(t)(1, await addresses(1), new Journal(), { log });
  await assert.rejects(node.propose('fail'), { code: 'stopped' });
  await waitUntil(() => node.status().stoppedReason.includes('failure on request'));
  assert.match(consoleError.mock.calls[0].arguments.join(' '), /`log` failed:.*on request/);
});

test('each command is applied exactly once across a leader failure', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, members] = [opener(t), await addresses(3)];
  const machines = [new Journal(), new Journal(), new Journal()];
  const nodes = await Promise.all(machines.map((machine, i) => open(i + 1, members, machine)));
  await nodes[0].propose('000');
  await waitUntil(() => nodes[0].status().leader !== 0);
  const leader = nodes[0].status().leader - 1;

  const session = nodes[(leader + 1) % 3].session();
  const expected = Array.from({ length: 500 }, (_, i) => String(i).padStart(3, '0'));
  const completions = expected.slice(1, 200).map((data) => session.propose(data));
  const closing = nodes[leader].close();
  completions.push(...expected.slice(200).map((data) => session.propose(data)));
  await Promise.all(completions);
  await closing;

  const other = (leader + 2) % 3;
  await nodes[other].readBarrier();
  assert.deepEqual([...machines[other].applied].sort(), expected);
});

test('members can change', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, all] = [opener(t), await addresses(2)];
  const first = await open(1, { 1: all[1] }, new Journal());
  const second = await open(2, undefined, new Journal(), { listen: all[2], join: [all[1]] });
  await first.propose('a');

  await first.changeMembers([{ add: 2, address: all[2] }]);
  await second.propose('b');
  await first.transferLeadership(2);
  await second.changeMembers([
    { set: 1, metadata: 'metadata' },
    { set: 1, learner: true },
  ]);

  const [member] = second.members();
  assert.deepEqual(
    [member.role, member.targetRole, member.isVoting, member.metadata.toString()],
    ['learner', 'learner', false, 'metadata'],
  );

  await assert.rejects(second.changeMembers([{ remove: 9 }]), { code: 'invalid-state' });
  await assert.rejects(second.changeMembers([{}]), TypeError);
});

test('usage errors are descriptive', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, one] = [opener(t), await addresses(1)];
  await assert.rejects(open(1, one, new Journal(), { settings: { colour: 'red' } }), {
    code: 'setting',
    message: /colour/,
  });
  // The message must omit the value, which could be a secret passed to the wrong setting.
  const isNamed = ({ message }) => message.includes('lease_ms') && !message.includes('50ms');
  await assert.rejects(open(1, one, new Journal(), { settings: { lease_ms: '50ms' } }), isNamed);
  await assert.rejects(open(7, one, new Journal()), TypeError);
  await assert.rejects(open(1, one, {}), /must implement apply/);

  const node = await open(1, one, new Journal());
  await assert.rejects(open(1, one, new Journal()), { code: 'directory-locked' });
  await assert.rejects(node.propose(5), TypeError);
  const [fits, tooLong] = await Promise.allSettled([node.propose('a'), node.propose(Buffer.alloc(9 << 20))]);
  assert.equal(fits.status, 'fulfilled');
  assert.ok(tooLong.reason instanceof RaftError && tooLong.reason.code === 'too-large');
});

const PROGRAM = `
const { Node } = require(${JSON.stringify(path.join(__dirname, '..'))});
const machine = { apply: () => 'ok', snapshot: () => '', restore() {} };
const config = {
  cluster: 'test', id: 1, dataDir: process.argv.at(-1), members: { 1: '127.0.0.1:1' }, listen: '127.0.0.1:0',
};
(async () => {
  const node = await Node.open(config, machine);
  console.log((await node.propose('a')).result.toString());
  await node.close();
})();
`;

test('the process exits once the node is closed', { timeout: TIMEOUT_MS }, (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  t.after(() => fs.rmSync(directory, { recursive: true }));
  const done = spawnSync(process.execPath, ['-e', PROGRAM, path.join(directory, 'data')], {
    encoding: 'utf8',
    timeout: TIMEOUT_MS,
  });
  assert.deepEqual([done.status, done.stdout, done.stderr], [0, 'ok\n', '']);
});

test('each worker thread can run its own node', { timeout: TIMEOUT_MS }, async (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  t.after(() => fs.rmSync(directory, { recursive: true }));
  const workers = [1, 2].map(
    (i) => new Worker(PROGRAM, { eval: true, argv: [path.join(directory, String(i))], stdout: true }),
  );
  assert.deepEqual(await Promise.all(workers.map((worker) => once(worker, 'exit'))), [[0], [0]]);
});

test('a worker thread that is terminated closes its node', { timeout: TIMEOUT_MS }, async (t) => {
  const members = await addresses(1);
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  t.after(() => fs.rmSync(directory, { recursive: true }));
  const config = { cluster: 'test', id: 1, dataDir: directory, members, settings: { lease_ms: 50, max_sessions: 9 } };
  const source = `
    const { parentPort, workerData } = require('node:worker_threads');
    const { Node } = require(${JSON.stringify(path.join(__dirname, '..'))});
    const machine = { apply() {}, snapshot() { return ''; }, restore() {} };
    Node.open(workerData, machine).then(async (node) => {
      await node.propose('a');
      parentPort.postMessage('applied');
      node.propose('b');
    });`;

  for (let round = 0; round < 3; round++) {
    // Each worker can open the directory and bind the address only if the previous one released them.
    const worker = new Worker(source, { eval: true, workerData: config });
    await once(worker, 'message');
    await worker.terminate();
  }

  const machine = new Journal();
  const node = await Node.open(config, machine);
  await node.readBarrier();
  assert.ok(machine.applied.filter((text) => text === 'a').length === 3);
  await node.close();
});

test('a worker thread that is terminated early closes its node', { timeout: TIMEOUT_MS }, async (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  t.after(() => fs.rmSync(directory, { recursive: true }));
  const config = { cluster: 'test', id: 1, dataDir: directory, members: await addresses(1) };
  const source = `
    const { parentPort, workerData } = require('node:worker_threads');
    const { Node } = require(${JSON.stringify(path.join(__dirname, '..'))});
    Node.open(workerData, { apply() {}, snapshot() {}, restore() {} });
    parentPort.postMessage('opening');`;
  const worker = new Worker(source, { eval: true, workerData: config });
  await once(worker, 'message');
  await worker.terminate();
  const node = await Node.open(config, new Journal());
  await node.close();
});

test('an async apply stops the group', { timeout: TIMEOUT_MS }, async (t) => {
  const machine = new Journal();
  machine.apply = async () => 'late';
  const node = await opener(t)(1, await addresses(1), machine);
  await assert.rejects(node.session().propose('a', { signal: AbortSignal.timeout(60_000) }), { outcome: 'unknown' });
  await waitUntil(() => node.status().stoppedReason.includes('must not be async'));
  await assert.rejects(
    Node.open({ cluster: 'test', id: '1', dataDir: 'none', members: {} }, machine),
    /positive integer/,
  );
});

test('an async restore stops the group', { timeout: TIMEOUT_MS }, async (t) => {
  const [open, one] = [opener(t), await addresses(1)];
  const node = await open(1, one, new Journal());
  await node.propose('a');
  await node.snapshot();
  await node.close();
  const machine = new Journal();
  machine.restore = async () => {};
  const next = await open(1, one, machine);
  await waitUntil(() => next.status().stoppedReason.includes('must not be async'));
});

test('every value that the types declare is exported', () => {
  const types = ['index', 'kv'].map((name) => fs.readFileSync(`${__dirname}/../${name}.d.ts`, 'utf8')).join('');
  const declared = [...types.matchAll(/^export (?:class|function|const) (\w+)/gm)].map((found) => found[1]);
  assert.deepStrictEqual(Object.keys(require('..')).sort(), declared.sort());
});
