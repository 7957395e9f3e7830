// The lesson on the first page. See script.js for the structure of a lesson.

import { ask, until } from './script.js';

export const why = {
  servers: 3,
  source: ['quorum.rs', 'is_quorum'],
  prepare: (cluster) => cluster.begin('x=1'),
  *play(cluster) {
    yield ask(
      `A service that runs on one server fails when that server does. Here, three servers, S1 to S3, each keep a copy of
      the data: x=1. A copy may lag, but all of them must make the same changes in the same order, even when something
      fails. This is called *consensus*, and Raft is one way to achieve it. S1 is currently in charge.`,
      'Kill S1',
    );

    cluster.do('kill', 1);
    yield until(() => cluster.isSettled(), 250);
    const { id } = cluster.leader;
    yield ask(
      `S2 and S3 noticed that S1 is down and agreed to put S${id} in charge. Does the service still work?`,
      'Write x=2',
    );

    cluster.write(id, 'x', 2);
    yield until(() => cluster.outcome === 'applied' && cluster.isSettled());
    return {
      seen: 'One of the three servers failed, and the service kept running without losing any data.',
      why: `Every decision needs a *majority*: more than half of all servers, here two of three. The next steps show why
        that is enough.`,
    };
  },
};
