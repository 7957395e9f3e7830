'use strict';

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { EventEmitter, once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const { test } = require('node:test');
const { promisify } = require('node:util');
const { Worker } = require('node:worker_threads');

const { Client, Node, Rejected } = require('..');

const LIMIT = { timeout: 60_000 };
const PACKAGE = JSON.stringify(path.join(__dirname, '..'));

/** Records every command. A query waits until a command with the same data has been applied. */
class Board extends EventEmitter {
  applied = [];

  apply(command) {
    if (String(command.data) === 'reject') throw new Rejected('on request');
    command.wake(command.data);
    return `${this.applied.push(String(command.data))}${command.client}`;
  }

  query(request, query) {
    if (this.applied.includes(String(request)) && query.revision > query.waitedThrough) return query.client;
    if (query.mayWait) this.emit('waiting');
    return query.wait(request);
  }

  snapshot() {
    return JSON.stringify(this.applied);
  }

  restore(chunks) {
    this.applied = JSON.parse(Buffer.concat([...chunks]));
  }
}

class ValidatingBoard extends Board {
  validate(client, data) {
    if (String(data) === 'bad') throw new Rejected(`${client} may not`, 3);
    if (String(data) === 'bug') throw new Error('failure on request');
  }
}

async function connected(t, machine) {
  const free = net.createServer().listen(0, '127.0.0.1');
  await once(free, 'listening');
  const address = `127.0.0.1:${free.address().port}`;
  await once(free.close(), 'close');

  const dataDir = fs.mkdtempSync(path.join(os.tmpdir(), 'libraft-'));
  const settings = { segment_bytes: 1 << 20, log_target_bytes: 16 << 20, client_listen: address };
  const config = {
    cluster: 'test',
    id: 1,
    dataDir,
    members: { 1: '127.0.0.1:1' },
    listen: '127.0.0.1:0',
    settings,
    log() {},
  };

  const node = await Node.open(config, machine);
  const client = Client.connect('test', [address], { name: 'shop' });
  t.after(() => Promise.all([client.close(), node.close()]).then(() => fs.rmSync(dataDir, { recursive: true })));
  return { node, client, address };
}

test('client commands are applied in order', LIMIT, async (t) => {
  const { client } = await connected(t, new Board());
  const completions = await Promise.all(Array.from({ length: 1000 }, (_, i) => client.propose(String(i))));
  completions.forEach(({ result }, i) => assert.equal(String(result), `${i + 1}shop`));
  assert.notEqual(client.lineage, 0n);
  assert.equal(client.credentialsExpiry, undefined);
  assert.throws(() => Client.connect('test', ['127.0.0.1:1'], { nmae: 'shop' }), { code: 'setting' });
});

test('validate keeps commands out of the log', LIMIT, async (t) => {
  const machine = new ValidatingBoard();
  const { client } = await connected(t, machine);

  await Promise.all([
    client.propose('a'),
    assert.rejects(client.propose('bad'), { message: 'shop may not', rejectionCode: 3, outcome: 'not-applied' }),
    assert.rejects(client.propose('bug'), { code: 'callback', outcome: 'not-applied' }),
    assert.rejects(client.propose('reject'), { code: 'rejected', outcome: 'applied' }),
    client.propose('b'),
  ]);
  assert.deepEqual(machine.applied, ['a', 'b']);
});

test('a query waits until a command wakes it', LIMIT, async (t) => {
  const machine = new Board();
  const { node, client } = await connected(t, machine);
  await assert.rejects(client.query('a'), { code: 'aborted' });
  for (const [caller, data, name] of [
    [client, 'a', 'shop'],
    [node, 'b', ''],
  ]) {
    const answer = caller.query(data, { wait: true });
    await once(machine, 'waiting');
    await node.propose(data);
    assert.equal(String(await answer), name);
  }

  const abandon = new AbortController();
  const abandoned = client.query('c', { wait: true, signal: abandon.signal });
  await once(machine, 'waiting');
  abandon.abort();
  await assert.rejects(abandoned, { name: 'AbortError' });
  machine.once('waiting', () => machine.applied.push('asked again'));
  await client.propose('c-');
  await client.query('c-');
  assert.deepEqual(machine.applied, ['a', 'b', 'c-']);

  const open = assert.rejects(client.query('d', { wait: true }), { code: 'closed' });
  await once(machine, 'waiting');
  await Promise.all([client.close(), open]);
  await assert.rejects(client.propose('e'), { code: 'closed' });
});

test('the process exits after the last client call completes', LIMIT, async (t) => {
  const { address } = await connected(t, new Board());
  const program = `
    const client = require(${PACKAGE}).Client.connect('test', ['${address}']);
    client.propose('a').then(({ result }) => console.log('' + result));`;
  assert.equal((await promisify(execFile)(process.execPath, ['-e', program])).stdout, '1anonymous\n');
});

test('a worker can be terminated while calls are pending', LIMIT, async (t) => {
  const { client, address } = await connected(t, new Board());
  const program = `
    const client = require(${PACKAGE}).Client.connect('test', ['${address}']);
    for (let i = 0; i < 8; i++) (async () => { for (;;) await client.propose('a'); })();
    client.query('a', { wait: true }).then(() => require('node:worker_threads').parentPort.postMessage(0));`;

  for (let round = 0; round < 5; round++) {
    const worker = new Worker(program, { eval: true });
    await once(worker, 'message');
    await worker.terminate();
  }
  await client.propose('b');
});
