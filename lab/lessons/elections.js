// Lessons about leaders and elections. See script.js for the structure of a lesson.

import { ask, expect, until } from './script.js';

export const roles = {
  servers: 3,
  source: ['election.rs', 'become_candidate'],
  prepare: (cluster) => cluster.bootstrap(),
  *play(cluster) {
    yield ask(
      `Every server starts as a *follower*, which only responds to other servers. The arc around it is a timer. If the
      timer runs out before the follower hears from a leader, the follower tries to become the leader itself.`,
      "Let S1's timer run out",
    );

    cluster.do('timeOut', 1);
    yield until(() => cluster.server(1).role === 'candidate', 40);
    expect(cluster.others(1).every((id) => cluster.server(id).role === 'follower'));
    yield ask(`As a *pre-candidate*, S1 first asked whether the others would vote for it. This *pre-vote* prevents a
      server that cannot win from disrupting the cluster. They agreed, so S1 is now a *candidate*: it starts term 1,
      votes for itself and requests votes. A *term* is a numbered period with at most one leader. A server's color shows
      its term.`);

    yield until(() => cluster.leader?.id === 1 && cluster.isSettled(), 150);
    return {
      seen: 'A majority voted for the candidate S1, so it is the *leader* of term 1 and wears the crown.',
      why: 'The leader alone decides the order of writes and the followers copy it, so they cannot disagree.',
    };
  },
};

export const timers = {
  servers: 5,
  isAboutTime: true,
  source: ['election.rs', 'reset_election_timer'],
  prepare: (cluster) => cluster.begin(),
  *play(cluster) {
    yield ask(
      `If all followers requested votes at the same moment, the election might have no winner. Each follower therefore
      picks a random timeout, here between 150 and 300 ms. Pause the leader and use the arcs to predict who goes
      first.`,
      'Pause S1',
    );

    cluster.do('pause', 1);
    const asking = () => cluster.running.filter(({ role }) => role === 'pre-candidate');
    yield until(() => asking().length > 0, 200);
    const [{ id }] = asking();
    expect(cluster.running.every((other) => other.id === id || other.timer > 0.1));
    yield ask(`S${id}'s timer ran out first. It requests pre-votes while the others are still waiting.`);

    yield until(() => cluster.leader?.id === id && cluster.isSettled(), 150);
    yield ask(
      `S${id} is the leader of term 2. S1 is paused and does not know that. In a moment it will wake up, still believing
      that it is the leader.`,
    );

    yield until(() => cluster.running.length === 5 && cluster.isSettled());
    return {
      seen: `The server with the shortest timeout won the election. S1 woke up, saw the higher term in a message, and
        became a follower.`,
      why: `Every message carries its sender's term, and the higher term always wins. Timers only decide who tries
        first, so they never affect correctness.`,
    };
  },
};

/** S1 and S3 start elections simultaneously while the link between them is cut. */
export function* campaignTogether(cluster) {
  cluster.cut([1], [3]);
  yield ask(
    `Sometimes the timing is unlucky. These four servers have no leader, and S1 and S3 cannot reach each other. A leader
    needs a majority: three of the four votes. What if both request votes at the same moment?`,
    'Let both timers run out',
  );
  cluster.do('timeOut', 1, 3);
  yield until(() => [1, 3].every((id) => cluster.server(id).role === 'candidate'), 40);
}

export const splitVote = {
  servers: 4,
  source: ['election.rs', 'on_vote'],
  prepare: (cluster) => cluster.bootstrap(),
  *play(cluster) {
    yield* campaignTogether(cluster);
    yield until(() => cluster.messages('vote').length === 0, 50);
    const [second, fourth] = [cluster.server(2).vote, cluster.server(4).vote];
    expect(!cluster.leader && [second, fourth].sort().join() === '1,3');
    yield ask(
      `S2 voted for S${second}, whose request arrived first, and rejected S${fourth}. S4 did the opposite. With two
      votes each, neither candidate has a majority. This is a *split vote*, and term 1 will have no leader.`,
      'Restore the link and wait',
    );

    cluster.cut();
    yield until(() => cluster.isSettled(), 330);
    return {
      seen: `The vote was split, so the timers restarted and S${cluster.leader.id} won term ${cluster.leader.term}.`,
      why: `A server votes only once per term, and writes its vote to disk before it responds. Two leaders in one term
        would need two majorities. Any two majorities share a server, and that server would have to vote twice.`,
    };
  },
};

export const heartbeats = {
  servers: 3,
  isAboutTime: true,
  source: ['heartbeat.rs', 'on_heartbeat'],
  prepare: (cluster) => cluster.begin(),
  *play(cluster) {
    yield ask(
      `The leader sends a *heartbeat* to each follower every 50 ms. It means "I am still here", and makes the follower
      reset its timer. Compare the arcs of S2 and S3 when heartbeats reach only S2.`,
      'Cut the link from S1 to S3',
    );

    cluster.cut([1], [3]);
    yield until(() => cluster.messages('pre-vote').some(({ from, content }) => from === 2 && content.isRefusal), 230);
    yield* cluster.wait(4);
    yield ask(
      'S3 has timed out and requests pre-votes. S2 says no because it is still hearing from the leader.',
      'Restore the link',
    );

    cluster.cut();
    yield until(() => cluster.server(3).role === 'follower', 100);
    expect(cluster.leader?.term === 1);
    return {
      seen: `Heartbeats kept S2's timer from running out. Once the link was restored, the first heartbeat made S3 a
        follower again.`,
      why: `A server cannot tell a dead leader from a broken link. It does not need to, because it can replace the
        leader only if a majority agrees.`,
    };
  },
};

export const deadLeader = {
  servers: 5,
  source: ['leadership.rs', 'become_leader'],
  *prepare(cluster) {
    yield* cluster.begin('x=1');
    cluster.write(1, 'x', 2);
    yield until(() => cluster.ids.filter((id) => cluster.server(id).last === 4).length >= 3);
    expect(cluster.leader.commit === 3);
  },
  *play(cluster) {
    yield ask(
      `This is the worst moment for a leader to crash. S1 has sent x=2 to its followers, but their responses are still
      in flight, so S1 has not yet replied to the client.`,
      'Kill S1',
    );

    cluster.do('kill', 1);
    yield until(() => cluster.leader, 200);
    yield ask(`S${cluster.leader.id} is now the leader and has x=2 in its log. A new leader starts by appending an empty
      entry in its own term. Once that entry is committed, so is everything before it.`);

    yield until(() => cluster.isSettled(), 200);
    expect(cluster.leader.machine === 'x=2');
    yield ask('The new leader has completed the write. S1 is still down, but its disk is intact.', 'Restart S1');

    cluster.do('start', 1);
    yield until(() => cluster.isSettled(), 250);
    return {
      seen: 'The next leader committed x=2, and S1 came back as a follower and caught up.',
      why: `The client was never told "done", so its write could just as well have been lost. The outcome is *unknown*,
        and the client must check or retry. Either way, all servers end up with the same log.`,
    };
  },
};
