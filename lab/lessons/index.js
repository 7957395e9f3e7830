// The steps of the tour. A lesson's script is loaded on demand, because the first page needs only one of them.

const introduction = () => import('./introduction.js');
const elections = () => import('./elections.js');
const logs = () => import('./logs.js');

/** The lessons in order. `load` imports the module that exports the lesson as `name`. */
export const TOUR = [
  { name: 'why', title: 'Why consensus', load: introduction },
  { name: 'roles', title: 'Three roles', load: elections },
  { name: 'timers', title: 'An election with random timers', load: elections },
  { name: 'splitVote', title: 'One vote per term', load: elections },
  { name: 'heartbeats', title: 'Heartbeats', load: elections },
  { name: 'write', title: 'The life of a write', load: logs },
  { name: 'majority', title: 'Why a majority is enough', load: logs },
  { name: 'deadLeader', title: 'A dead leader', load: elections },
  { name: 'partition', title: 'Two leaders', load: logs },
  { name: 'figure7', title: 'Inconsistent logs (Figure 7)', load: logs },
  { name: 'figure8', title: 'An old entry on a majority (Figure 8)', load: logs },
  { name: 'snapshots', title: 'Snapshots', load: logs },
  { name: 'members', title: 'Membership changes', load: logs },
];

/** Review questions for the end of the tour, each with the name of the lesson that demonstrates the answer. */
export const QUESTIONS = [
  [
    'Why can a term never have two leaders?',
    'splitVote',
    'A leader needs votes from a majority. Any two majorities share a server, and a server votes only once per term.',
  ],
  [
    'When is a write safe?',
    'write',
    `When it is committed: the leader knows that a majority has stored an entry from its current term on disk, and the
    write is in that entry or an earlier one. Only then is the client told "done".`,
  ],
  [
    'Why is a majority enough?',
    'majority',
    `The majority that elects the next leader shares a server with the majority that stored the write. That server does
    not vote for a candidate whose log is behind its own.`,
  ],
  [
    'What happens to the writes of a leader that is cut off?',
    'partition',
    `Writes that it had already committed are kept. Writes that it accepted after being cut off never reach a majority,
    are never acknowledged, and are replaced by the new leader's entries.`,
  ],
];
