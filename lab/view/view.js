// The `raftctl view` page. It fetches the group's state once per second and draws it. raftctl/src/view/state.rs builds
// the state, including the diagnosis. Its strings come from servers and can include text from unknown peers, so they
// are only ever inserted as text nodes.

import { html, keyed, set, write } from '../draw/dom.js';
import { electionsPicture, eventsList } from './history.js';
import { membersPicture, membersTable } from './members.js';
import { UNKNOWN, clock, count, sentence, show, withCommands } from './words.js';

const INTERVAL_MS = 1000;
/** A survey takes at most a few seconds. After this long without a response, the page is marked as out of date. */
const LATE_MS = 15_000;
const TONES = { healthy: 'good', degraded: 'warn', unavailable: 'bad', unknown: 'warn' };

const part = (id) => document.getElementById(id);

/** Fetches `path` and returns the response body. On failure, throws an error that describes the problem. */
async function ask(path, options) {
  const response = await fetch(path, options).catch(() => {
    throw new Error('`raftctl view` is not responding. If it has exited, restart it and open the new URL');
  });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return text;
}

function announce(element, tone, first, rest = '') {
  set(element, { class: `banner ${tone}`, hidden: null });
  show(element, html('strong', {}, withCommands(sentence(first))), ' ', withCommands(rest));
}

async function change(question, path) {
  if (!confirm(question)) return;
  announce(part('outcome'), '', 'sending the request to the leader');
  const [tone, text] = await ask(path, { method: 'POST' }).then(
    (text) => ['good', text],
    (error) => ['bad', error.message],
  );
  announce(part('outcome'), tone, text, `(${clock(Date.now())})`);
}

const isVoter = ({ member }) => member === 'voter' || member === 'witness';

function drawAdvice({ advice, health, leader, servers }) {
  if (advice) return announce(part('advice'), TONES[health], advice.cause, advice.step);
  const isSmall = servers.filter(isVoter).length < 3;
  const remark = isSmall ? 'The group needs at least three voters to survive a failure.' : 'No action is needed.';
  announce(part('advice'), 'good', `healthy: server ${leader} is the leader`, remark);
}

/** Returns commands per second, measured on the first server that has not restarted since the previous state. */
function rate(state, earlier) {
  for (const { id, numbers, server } of state.servers.toSorted(
    (a, b) => (b.id === state.leader) - (a.id === state.leader),
  )) {
    const before = earlier?.servers.find(
      (other) => server && other.id === id && other.server?.incarnation === server.incarnation,
    );
    if (before)
      return Math.round((1000 * (numbers.commands - before.numbers.commands)) / (state.now_ms - earlier.now_ms));
  }
  return null;
}

function drawFigures(state, earlier) {
  const voters = state.servers.filter(isVoter);
  const figures = {
    Leader: state.leader !== null ? `server ${state.leader}` : state.term !== null ? 'none' : UNKNOWN,
    Term: count(state.term),
    'Voters responding':
      voters.length > 0 ? `${voters.filter((voter) => voter.server).length} of ${voters.length}` : UNKNOWN,
    'Commands per second': count(rate(state, earlier)),
  };
  show(
    part('figures'),
    Object.entries(figures).map(([name, value]) => html('div', {}, html('dt', {}, name), html('dd', {}, value))),
  );
}

function drawChange({ change, allows_changes }) {
  part('change').hidden = !change;
  if (!change) return;

  const named = (ids) => ids.map((id) => `server ${id}`).join(', ');
  const target = change.target.map(({ id, member }) => (member === 'voter' ? id : `${id} (${member})`)).join(', ');
  write(
    part('change-text'),
    [
      `The members will be ${target}.`,
      change.added.length > 0 && `Adding: ${named(change.added)}.`,
      change.removed.length > 0 && `Removing: ${named(change.removed)}.`,
      change.is_joint
        ? 'Step 2 of 2: majorities of both the old and the new voters must agree.'
        : 'Step 1 of 2: new voters are catching up with the log.',
    ]
      .filter(Boolean)
      .join(' '),
  );
  part('cancel').hidden = !allows_changes || change.is_joint;
}

function problemsList(parent) {
  const list = html('div');
  const none = html(
    'p',
    { class: 'faint' },
    withCommands('No problems found. If servers return different results, run `raftctl check-consistency`.'),
  );
  parent.append(list, none);

  const drawList = keyed(
    list,
    ({ place }) => place,
    () => {
      const [cause, evidence, remedy] = [html('h3'), html('div', { class: 'faint' }), html('ol')];
      const element = html('article', {}, cause, evidence, remedy);
      const update = (problem) => {
        set(element, { 'data-problem': problem.code, class: TONES[problem.severity] });
        write(cause, sentence(problem.cause));
        show(
          evidence,
          problem.evidence.map((text) => html('p', {}, `Evidence: ${text}`)),
        );
        show(
          remedy,
          problem.remedy.map((step) => html('li', {}, withCommands(step))),
        );
      };
      return { element, update };
    },
  );

  return ({ problems }) => {
    none.hidden = problems.length > 0;
    drawList(problems.map((problem, place) => ({ ...problem, place })));
  };
}

function drawHeader({ cluster, group, health, now_ms, allows_changes }) {
  document.title = `${health}: ${cluster}, group ${group}`;
  write(part('title'), `${cluster}, group ${group}`);
  write(part('health'), health);
  set(part('health'), { class: TONES[health], hidden: null });
  write(part('updated'), `${clock(now_ms)}, ${allows_changes ? 'changes are allowed' : 'read-only'}`);
  set(part('cluster'), { class: null, hidden: null });
}

/** Marks the page as out of date, so that stale data is not mistaken for the current state. */
function drawFailure(error) {
  document.title = 'raftctl view';
  part('health').hidden = true;
  set(part('cluster'), { class: 'old' });
  announce(part('advice'), 'bad', 'this page is out of date', sentence(error.message));
}

const PARTS = [
  drawHeader,
  drawAdvice,
  drawFigures,
  drawChange,
  problemsList(part('problems')),
  membersPicture(part('picture')),
  membersTable(part('members'), (id) => change(`Make server ${id} the leader?`, `transfer/${id}`)),
  electionsPicture(part('elections')),
  eventsList(part('events')),
];
set(part('cancel'), { click: () => change('Cancel the membership change?', 'cancel') });

for (let earlier; ; await new Promise((resume) => setTimeout(resume, INTERVAL_MS))) {
  const late = setTimeout(drawFailure, LATE_MS, new Error('`raftctl view` is slow to respond'));
  const state = await ask('state.json').then(JSON.parse).catch(drawFailure);
  clearTimeout(late);
  if (!state || (state.now_ms === earlier?.now_ms && !part('cluster').matches('.old'))) continue;
  try {
    PARTS.forEach((draw) => draw(state, state.now_ms > earlier?.now_ms ? earlier : undefined));
    earlier = state;
  } catch (error) {
    drawFailure(error);
    reportError(error);
  }
}
