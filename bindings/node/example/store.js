// A replicated map with HTTP in front.
//
//   node store.js 1     # and 2, and 3, in terminals of their own
//   curl -X PUT -d blue localhost:8001/color
//   curl localhost:8002/color
'use strict';

const http = require('node:http');
const { text } = require('node:stream/consumers');
const { Node, RaftError, Rejected } = require('..'); // In your program: require('raft-engine')

class Store {
  values = new Map();

  apply({ data }) {
    let pair;
    try {
      pair = JSON.parse(data);
    } catch {
      throw new Rejected('not a command');
    }
    const isPair = Array.isArray(pair) && pair.length === 2 && pair.every((part) => typeof part === 'string');
    if (!isPair) throw new Rejected('not a command');
    this.values.set(...pair);
  }

  snapshot() {
    return JSON.stringify([...this.values]);
  }

  restore(pieces) {
    this.values = new Map(JSON.parse(Buffer.concat([...pieces])));
  }
}

async function main(id) {
  const members = { 1: '127.0.0.1:7101', 2: '127.0.0.1:7102', 3: '127.0.0.1:7103' };
  const store = new Store();
  const node = await Node.open({ cluster: 'example', id, dataDir: `example-data-${id}`, members }, store);
  const session = node.session();

  const server = http.createServer(async (request, response) => {
    const key = decodeURIComponent(request.url.slice(1));
    try {
      if (request.method === 'PUT') {
        await session.propose(JSON.stringify([key, await text(request)]));
        response.end('ok\n');
      } else {
        // Wait until this server has every write that any server has acknowledged.
        await node.readBarrier({ signal: AbortSignal.timeout(5000) });
        if (!store.values.has(key)) response.statusCode = 404;
        response.end(`${store.values.get(key) ?? 'not found'}\n`);
      }
    } catch (error) {
      response.statusCode = error instanceof RaftError && error.outcome === 'not-applied' ? 503 : 504;
      response.end(`${error.message}\n`);
    }
  });
  server.listen(8000 + id, '127.0.0.1', () => console.log(`server ${id}: http://127.0.0.1:${8000 + id}`));
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.once(signal, () => {
      server.close();
      server.closeAllConnections();
      node.close();
    });
  }
}

const id = Number(process.argv[2]);
if (![1, 2, 3].includes(id)) {
  console.error('usage: node store.js 1 (or 2, or 3)');
  process.exit(2);
}
main(id);
