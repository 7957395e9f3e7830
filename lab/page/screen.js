// Draws a scene: the ring of servers, the logs, the client, the invariants and the journal.

import { clusterPicture, messageShape } from '../draw/cluster.js';
import { html, keyed, set, svg, write } from '../draw/dom.js';
import { logsPicture, sampleCell } from './logs.js';
import { sentence } from './words.js';

const sum = (servers, of) => servers.reduce((total, server) => total + of(server), 0);
const leaders = (servers) => sum(servers, ({ role, term }) => (role === 'leader' ? term : 0));

/** The safety properties from Figure 3 of the Raft paper. An indicator flashes when its `watches` value increases. */
const PROPERTIES = {
  'election-safety': {
    name: 'Election safety',
    text: 'A term has at most one leader.',
    harm: 'one term has two leaders',
    watches: leaders,
  },
  'log-matching': {
    name: 'Log matching',
    text: 'Logs that share an entry are equal up to it.',
    harm: 'two different entries have the same position and term',
    watches: (servers) => sum(servers, ({ last }) => last),
  },
  'leader-completeness': {
    name: 'Leader completeness',
    text: 'A new leader has every committed entry.',
    harm: 'the leader lacks a committed entry',
    watches: leaders,
  },
  'state-machine-safety': {
    name: 'State machine safety',
    text: 'All servers apply the same entries.',
    harm: 'servers have applied different entries',
    watches: (servers) => sum(servers, ({ commit }) => commit),
  },
};

const OUTCOMES = { waiting: 'waiting', applied: '✓ done', 'not-applied': '✗ rejected', unknown: '? unknown' };
const JOURNAL_LINES = 6;

/** Returns the drawing attributes for an engine message. */
function shapeOf({ topic, isAnswer, isRefusal, entries }) {
  const kind = { 'pre-vote': 'vote', write: 'client' }[topic] ?? topic;
  const request = { 'pre-vote': '?', vote: 'V', append: entries || '', snapshot: 'S', write: 'W' }[topic];
  return { kind, isAnswer, isRefusal, label: isAnswer && request !== undefined ? (isRefusal ? '✗' : '✓') : request };
}

/** The configuration of the running server with the latest term and log. */
export function membersOf({ servers }) {
  const known = servers.filter(({ members }) => members).sort((a, b) => b.term - a.term || b.last - a.last);
  return known[0]?.members;
}

/** Returns the servers to draw, omitting removed servers that are down. */
export function shownServers(scene) {
  const members = membersOf(scene);
  return scene.servers.filter(({ id, state }) => state !== 'down' || !members || members.all.includes(id));
}

function noteOf(server, servers) {
  const { id, state, role, term, vote } = server;
  if (server.hasLostDisk) return state === 'down' ? 'disk lost' : 'not admitted';
  if (state !== 'up') return '';
  if (role === 'leader') return server.members?.outgoing.length ? 'joint majority' : '';
  if (role === 'candidate') {
    const votes = servers.filter((other) => other.term === term && other.vote === id).length;
    return `${votes} of ${server.members?.voters.length} votes`;
  }
  // Show a vote only until the first entry of its term arrives.
  return vote && vote !== id && server.entries.at(-1)?.term < term ? `voted for S${vote}` : '';
}

/** Converts a scene to the plain data that cluster.js draws. */
function clusterOf(scene, servers) {
  const members = membersOf(scene);
  const membership = (id) => {
    if (!members || members.voters.includes(id) || members.outgoing.includes(id)) return 'voter';
    return members.all.includes(id) ? 'learner' : 'outside';
  };

  const isBlocked = (from, to) => scene.blocked.some((link) => link[0] === from && link[1] === to);
  const link = (one, other) => {
    const [from, to] = isBlocked(one, other) ? [other, one] : [one, other];
    return { from, to, state: isBlocked(from, to) ? 'cut' : isBlocked(to, from) ? 'one-way' : 'up' };
  };

  const message = ({ number, from, to, sent, due, isLost, content }) => ({
    key: `${number} ${sent}`,
    from: from || 'client',
    to: to || 'client',
    ...shapeOf(content),
    progress: ((scene.now - sent) / (due - sent)) * (isLost ? 0.5 : 1),
  });

  return {
    servers: servers.map((server) => ({
      id: server.id,
      role: server.role,
      state: server.state,
      timer: server.timer,
      membership: membership(server.id),
      note: noteOf(server, servers),
      term: server.hasLostDisk ? undefined : server.term,
    })),
    links: servers.flatMap((one, place) => servers.slice(place + 1).map((other) => link(one.id, other.id))),
    messages: scene.messages.map(message),
    client: scene.writes.length > 0 ? 'client' : undefined,
  };
}

function legend(...items) {
  return html(
    'ul',
    { class: 'legend' },
    items.map(([sample, text]) => html('li', {}, sample, text)),
  );
}

function messageLegend() {
  const sample = (content) =>
    svg('svg', { viewBox: '-12 -12 24 24', 'aria-hidden': true }, messageShape(shapeOf(content)));
  return legend(
    [sample({ topic: 'pre-vote' }), 'pre-vote'],
    [sample({ topic: 'vote' }), 'vote'],
    [sample({ topic: 'append', entries: 2 }), '2 entries'],
    [sample({ topic: 'heartbeat' }), 'heartbeat'],
    [sample({ topic: 'vote', isAnswer: true }), 'yes'],
    [sample({ topic: 'append', isAnswer: true, isRefusal: true }), 'no'],
  );
}

function entryLegend() {
  return legend(
    [sampleCell('committed', 2, 'x=1'), 'committed write from term 2'],
    [sampleCell('open', 2, 'x=1'), 'not known to be committed'],
    [sampleCell('committed', 2, 'no-op'), "a new leader's empty entry"],
    [sampleCell('committed', 0, 'members'), 'the member list'],
  );
}

/** Returns a function that draws a list of lines, each with its text and CSS class. */
function lines(list) {
  return keyed(
    list,
    ({ key }) => key,
    () => {
      const element = html('li');
      const update = ({ text, className }) => {
        set(element, { class: className });
        write(element, text);
      };
      return { element, update };
    },
  );
}

function lamp(list, [property, { name, text, watches }]) {
  const sign = html('span', { class: 'sign' });
  const element = html(
    'li',
    { 'data-property': property },
    sign,
    html('div', {}, html('b', {}, name), html('div', { class: 'faint' }, text)),
  );
  list.append(element);

  const reducesMotion = matchMedia('(prefers-reduced-motion)').matches;
  let [watched, flash] = [Infinity, undefined];
  return ({ servers, broken }) => {
    const isBroken = broken?.property === property;
    set(element, { class: isBroken ? 'broken' : 'holds' });
    write(sign, isBroken ? '✗' : '✓');
    if (watches(servers) > watched && flash?.playState !== 'running' && !reducesMotion)
      flash = sign.animate({ scale: [1, 1.35, 1] }, 500);
    watched = watches(servers);
  };
}

function brokenText({ property, rule }) {
  const known = PROPERTIES[property];
  return known ? `${known.name} was violated: ${known.harm}.` : `This rule was violated: "${rule}".`;
}

const part = (id) => document.getElementById(id);

// Each function below populates sections of index.html and returns a function that draws a `Show` into them.

export function ringPanel() {
  const ring = html('div', { class: 'ring' });
  part('cluster').append(ring, messageLegend());
  let shown, drawCluster;
  return (show) => {
    if (shown !== show) {
      ring.replaceChildren();
      [shown, drawCluster] = [show, clusterPicture(ring, show)];
    }
    const { scene } = show.run;
    drawCluster({ ...clusterOf(scene, shownServers(scene)), selected: show.selected });
  };
}

export function logsPanel() {
  const drawLogs = logsPicture(part('logs'));
  const writes = html('ul', { id: 'writes', 'aria-label': 'Client writes' });
  part('logs').append(writes, entryLegend());
  const drawWrites = lines(writes);
  const line = ({ number, label, server, outcome }) => ({
    key: number,
    className: outcome,
    text: `${label} to S${server}: ${OUTCOMES[outcome]}`,
  });
  return ({ run: { scene }, firstWrite = 0 }) => {
    drawLogs(shownServers(scene), scene.indexes);
    drawWrites(scene.writes.filter(({ number }) => number >= firstWrite).map(line));
  };
}

export function safetyPanel() {
  const [lamps, steps] = [html('ul'), html('span')];
  part('safety').firstElementChild.append(steps);
  part('safety').append(lamps);
  const drawLamps = Object.entries(PROPERTIES).map((property) => lamp(lamps, property));
  // Creating an `Intl.NumberFormat` would load locale data, which noticeably delays the first lesson.
  const withCommas = (number) => String(number).replace(/\B(?=(\d{3})+$)/g, ',');
  return ({ run: { scene } }) => {
    drawLamps.forEach((draw) => draw(scene));
    write(steps, `: ${withCommas(scene.steps)} events`);
    part('broken').hidden = !scene.broken;
    write(part('broken'), scene.broken && brokenText(scene.broken));
  };
}

export function journalPanel() {
  const drawJournal = lines(part('journal').appendChild(html('ol')));
  return ({ run: { events, begin, now } }) => {
    const count = events.findLastIndex(({ at }) => at <= now) + 1;
    const latest = events
      .slice(Math.max(0, count - JOURNAL_LINES), count)
      .filter(({ at }) => at >= begin)
      .reverse();
    drawJournal(latest.map((event, place) => ({ key: count - place, text: sentence(event) })));
  };
}
