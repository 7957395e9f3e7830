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

/** Returns the URL of the lesson with the given name. */
export const addressOf = (name) => `?tour=${TOUR.findIndex((step) => step.name === name) + 1}`;
