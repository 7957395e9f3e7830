// Draws a cluster: a ring of servers, the links between them, and the messages in flight. The only input is the plain
// data described below, which can come from the simulator or from a running cluster. Color is never the only cue: each
// role also has a label and a shape.

import { keyed, pressable, set, svg, termClass, write } from './dom.js';

/**
 * @typedef {object} Cluster
 * @property {Server[]} servers  in ring order, clockwise from the top
 * @property {Link[]} [links]  at most one for each pair of servers
 * @property {Message[]} [messages]
 * @property {string} [client]  caption for the client in the corner; if absent, no client is drawn
 * @property {Id} [selected]
 *
 * @typedef {number | string} Id  A 64-bit ID that is too large for a number is passed as a string.
 *
 * @typedef {object} Server
 * @property {Id} id
 * @property {"leader" | "follower" | "candidate" | "pre-candidate" | "bootstrapping"} [role]
 * @property {number | string} [term]
 * @property {"up" | "down" | "paused" | "unreachable" | "stopped"} [state]  defaults to "up"; others replace the role
 * @property {"voter" | "witness" | "learner" | "outside"} [membership]  "voter" if absent
 * @property {number} [timer]  remaining fraction of the election timeout, from 0 to 1
 * @property {string} [note]  short text next to the server, truncated to 18 characters
 * @property {boolean} [alert]  whether the server has a problem
 *
 * @typedef {object} Link
 * @property {Id} from
 * @property {Id} to
 * @property {"up" | "cut" | "one-way" | "unknown"} state  "one-way": only messages sent by `from` arrive
 * @property {string} [label]  short text at the midpoint, such as a round-trip time
 *
 * @typedef {object} Message
 * @property {number | string} key  stays constant while the message is in flight
 * @property {Id | "client"} from
 * @property {Id | "client"} to
 * @property {number} progress  from 0 to 1
 * @property {"vote" | "append" | "heartbeat" | "snapshot" | "client" | "other"} kind
 * @property {boolean} [isAnswer]
 * @property {boolean} [isRefusal]
 * @property {string} [label]  one or two characters
 */

const RING = 138;
const BODY = 29;
const TIMER = 35;
const CLIENT = { x: -166, y: -168, scale: 0.6 };
const NOTE_CHARACTERS = 18;

/** Computes the position of each server. Servers are drawn smaller if there are more than seven. */
function layOut(servers) {
  const scale = Math.min(1, 7 / servers.length);
  const place = ({ id }, at) => {
    const angle = (2 * Math.PI * at) / servers.length;
    const radius = servers.length === 1 ? 0 : RING;
    return [id, { x: radius * Math.sin(angle), y: -radius * Math.cos(angle), scale }];
  };
  return new Map([...servers.map(place), ['client', CLIENT]]);
}

/** Returns the point at fraction `part` of the line between two servers' edges, offset to the right by `aside`. */
function between(from, to, part, aside = 0) {
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const [x, y] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const [first, last] = [(TIMER + 3) * from.scale, length - (TIMER + 3) * to.scale];
  const along = first + (last - first) * part;
  return { x: from.x + x * along - y * aside, y: from.y + y * along + x * aside };
}

const moved = ({ x, y }) => `translate(${x.toFixed(1)} ${y.toFixed(1)})`;
const shortened = (text, limit) => (text.length > limit ? `${text.slice(0, limit - 1)}…` : text);

/** Abbreviates a long ID or address to its last characters, which are the most likely to differ. */
const nameOf = (id) => (`${id}`.length > 3 ? `…${`${id}`.slice(-3)}` : `S${id}`);

/** Returns a short label for the server's state or role. */
export function caption({ role = 'bootstrapping', state = 'up', membership = 'voter' }) {
  if (state !== 'up') return state;
  if (membership === 'voter' || role === 'leader') return role;
  return membership === 'outside' ? 'not a member' : membership;
}

function makeServer({ id }, onServer) {
  const timer = svg('circle', { class: 'timer', r: TIMER, pathLength: 1, transform: 'rotate(-90)' });
  const name = svg('text', { class: 'name', y: 1 }, nameOf(id));
  const [term, role, note] = ['term', 'role', 'note'].map((part) => svg('text', { class: part }));
  const title = svg('title');
  const element = svg(
    'g',
    { 'data-server': id },
    title,
    svg('circle', { class: 'halo', r: TIMER + 5 }),
    timer,
    svg('circle', { class: 'body', r: BODY }),
    svg('path', { class: 'crown', d: 'M-11 -23l-3 -14l8 6l6 -10l6 10l8 -6l-3 14z' }),
    svg('g', { class: 'badge', transform: 'translate(25 -22)' }, svg('circle', { r: 9 }), svg('text', { y: 4.5 }, '!')),
    name,
    term,
    role,
    note,
  );

  if (onServer) pressable(element, () => onServer(id));
  else set(element, { role: 'img' });

  const update = ({ place, isSelected, ...server }) => {
    const { state = 'up', membership = 'voter' } = server;
    const termText = server.term === undefined || server.term === null ? '' : `term ${server.term}`;
    const description = [`Server ${id}`, caption(server), termText, server.note].filter(Boolean).join(', ');
    const classes = ['server', state === 'up' && server.role, state, membership, termClass(server.term)];
    set(element, {
      class: [...classes, server.alert && 'alert', isSelected && 'selected'].filter(Boolean).join(' '),
      transform: `${moved(place)} scale(${place.scale})`,
      'aria-label': description,
    });
    set(timer, { 'stroke-dasharray': `${(server.timer ?? 0).toFixed(3)} 1` });

    // Put the labels outside the ring, where no link crosses them. Those near the vertical axis move away from it,
    // because neighbors there are side by side.
    const isAbove = place.y < -1;
    const x = Math.abs(place.x) < RING / 2 ? 12 * Math.sign(Math.round(place.x)) : 0;
    set(role, { x, y: isAbove ? -46 : 54 });
    set(note, { x, y: isAbove ? -61 : 68 });
    set(term, { y: 15 });

    write(title, description);
    write(term, termText.length > 8 ? shortened(`t${server.term}`, 8) : termText);
    write(role, caption(server));
    write(note, shortened(server.note ?? '', NOTE_CHARACTERS));
  };
  return { element, update };
}

const LINK_SIGNS = { cut: 'M-4 -4l8 8m0 -8l-8 8', 'one-way': 'M-5 0h10m-4 -4l4 4l-4 4' };

function makeLink(first, onLink) {
  const [reach, line] = ['reach', 'line'].map((part) => svg('path', { class: part }));
  const [sign, label, title] = [svg('path'), svg('text'), svg('title')];
  const middle = svg('g', { class: 'sign' }, svg('circle', { r: 8 }), sign);
  const element = svg('g', { 'data-link': pairOf(first) }, title, reach, line, middle, label);
  if (onLink) pressable(element, () => onLink(first.from, first.to));

  const update = ({ ends: [from, to], ...link }) => {
    const [start, end] = [between(from, to, 0), between(from, to, 1)];
    // Offset the symbols of links that pass through the center, because they would otherwise overlap.
    const center = between(from, to, Math.hypot(from.x + to.x, from.y + to.y) < 1 ? 0.36 : 0.5);
    const d = `M${start.x.toFixed(1)} ${start.y.toFixed(1)}L${end.x.toFixed(1)} ${end.y.toFixed(1)}`;
    const degrees = link.state === 'one-way' ? (Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI : 0;
    const description = `Link from server ${link.from} to server ${link.to}: ${link.state} ${link.label ?? ''}`.trim();

    set(element, { class: `link ${link.state}`, 'aria-label': description });
    set(reach, { d });
    set(line, { d });
    set(middle, { transform: `${moved(center)} rotate(${degrees.toFixed(0)})` });
    set(sign, { d: LINK_SIGNS[link.state] });
    set(label, { transform: moved({ x: center.x, y: center.y + (LINK_SIGNS[link.state] ? 20 : 4) }) });
    write(label, link.label);
    write(title, description);
  };
  return { element, update };
}

const pairOf = ({ from, to }) => [from, to].sort().join('-');

const SHAPES = {
  vote: 'M0 -10l10 10l-10 10l-10 -10z',
  append: 'M-8 -8h16v16h-16z',
  snapshot: 'M-11 0l5.5 -10h11l5.5 10l-5.5 10h-11z',
  client: 'M-9 0a9 9 0 1 0 18 0a9 9 0 1 0 -18 0',
  other: 'M-4 0a4 4 0 1 0 8 0a4 4 0 1 0 -8 0',
};

/** Returns the shape of a message, centered on the origin. Used in the ring and in legends. */
export function messageShape({ kind, isAnswer, isRefusal, label }) {
  const classes = ['message', kind, isAnswer && 'answer', isRefusal && 'refusal'].filter(Boolean).join(' ');
  return svg('g', { class: classes }, svg('path', { d: SHAPES[kind] ?? SHAPES.other }), svg('text', { y: 3.6 }, label));
}

function makeMessage(first) {
  const element = messageShape(first);
  // Messages keep to the right, so that requests and responses do not overlap.
  const update = ({ ends: [from, to], progress }) => set(element, { transform: moved(between(from, to, progress, 5)) });
  return { element, update };
}

/**
 * Adds a cluster diagram to `parent` and returns a function that draws a `Cluster` into it. The function is cheap
 * enough to call on every frame. Passing `onServer(id)` or `onLink(from, to)` turns the servers or links into buttons.
 */
export function clusterPicture(parent, { onServer, onLink } = {}) {
  const [links, servers, messages] = [svg('g'), svg('g'), svg('g', { 'aria-hidden': true, 'data-moves': true })];
  const clientText = svg('text', { y: 30 });
  const client = svg(
    'g',
    { class: 'client-box', transform: moved(CLIENT) },
    svg('path', { d: 'M-14 -12h28v18h-28zM-19 12h38' }),
    clientText,
  );
  const picture = svg(
    'svg',
    { class: 'cluster', role: 'group', 'aria-label': 'The cluster' },
    servers,
    links,
    client,
    messages,
  );
  parent.append(picture);

  const drawLinks = keyed(links, pairOf, (link) => makeLink(link, onLink));
  const drawServers = keyed(
    servers,
    ({ id }) => id,
    (server) => makeServer(server, onServer),
  );
  const drawMessages = keyed(messages, ({ key }) => key, makeMessage);

  return (cluster) => {
    const places = layOut(cluster.servers);
    const withEnds = (items = []) =>
      items
        .filter(({ from, to }) => places.has(from) && places.has(to))
        .map((item) => ({ ...item, ends: [places.get(item.from), places.get(item.to)] }));
    const bottom = Math.max(0, ...[...places.values()].map(({ y }) => y)) + 76;

    set(picture, { viewBox: `-200 -214 400 ${Math.round(214 + bottom)}` });
    set(client, { display: cluster.client === undefined && 'none' });
    write(clientText, cluster.client);

    drawLinks(withEnds(cluster.links));
    drawServers(
      cluster.servers.map((it) => ({ ...it, place: places.get(it.id), isSelected: it.id === cluster.selected })),
    );
    drawMessages(withEnds(cluster.messages));
  };
}
