// Plays a simulator seed: `?seed=N`. Also accepts `&with=` and `&without=` as printed by raft-sim, `&group=N` and
// `&mutant=NAME`.

import { html } from '../draw/dom.js';
import { BROKEN } from '../lessons/broken.js';
import { Engine } from './engine.js';
import { mutantNote, mutantOf } from './break.js';
import { DEFAULT_SLOWDOWN } from './player.js';
import { Run } from './run.js';

/** Playback of a failing seed starts this many milliseconds before the failure. */
const LEAD_MS = 100;

function summary({ broken, now, steps, hash }) {
  const facts = [
    `${steps} steps in ${(now / 1000).toFixed(1)}\u00a0s, trace hash `,
    html('code', { id: 'hash' }, hash),
    '.',
  ];

  if (!broken) return [html('p', { id: 'summary', class: 'banner good' }, html('b', {}, 'All checks passed. '), facts)];
  return [
    html(
      'p',
      { id: 'summary', class: 'banner bad' },
      html('b', {}, `This seed fails. It violates the rule "${broken.rule}". `),
      facts,
    ),
    html(
      'details',
      {},
      html('summary', {}, 'Simulator output'),
      html('p', { class: 'faint' }, 'The simulator numbers servers from 0, so server 0 is S1.'),
      html('p', {}, html('code', {}, broken.what)),
      html('pre', { tabindex: 0 }, broken.trace),
    ),
  ];
}

function form({ go, query }, groups) {
  const field = (label, input) => html('label', {}, html('span', { class: 'faint' }, label), input);
  const seed = html('input', {
    name: 'seed',
    value: query.get('seed'),
    inputmode: 'numeric',
    pattern: '[0-9]+',
    required: true,
  });
  const group = html(
    'select',
    {},
    Array.from({ length: groups }, (_, place) => html('option', {}, place + 1)),
  );
  const engine = html(
    'select',
    {},
    html('option', { value: '' }, 'unmodified'),
    Object.entries(BROKEN).map(([value, { title }]) => html('option', { value }, title.toLowerCase())),
  );
  [group.value, engine.value] = [query.get('group') ?? 1, query.get('mutant') ?? ''];

  const submit = (event) => {
    event.preventDefault();
    // Another seed may have fewer groups.
    const chosen = {
      seed: seed.value,
      mutant: engine.value,
      group: groups > 1 && seed.value === query.get('seed') && group.value,
    };
    go(
      `?${new URLSearchParams(Object.entries({ ...Object.fromEntries(query), ...chosen }).filter(([, value]) => value))}`,
    );
  };

  return html(
    'form',
    { class: 'bar', submit },
    field('Seed', seed),
    groups > 1 && field('Group', group),
    field('Engine', engine),
    html('button', { class: 'primary' }, 'Run'),
  );
}

export async function playSeed(page) {
  const { player, query } = page;
  const mutant = mutantOf(query, 'mutant');
  const [seed, forced, without] = ['seed', 'with', 'without'].map((name) => query.get(name));
  const run = new Run(await Engine.load(mutant ?? 'seeds'), {
    seed,
    with: forced,
    without,
    group: Number(query.get('group') ?? 1),
  });

  const result = html(
    'div',
    { class: 'panel', 'aria-live': 'polite' },
    html('p', { class: 'faint' }, 'Running the seed to completion…'),
  );
  const guide = html(
    'div',
    { class: 'panel' },
    form(page, run.scene.groups),
    mutantNote(mutant),
    result,
    html(
      'p',
      { class: 'faint' },
      `This is how libraft is tested. A seed is a single number that determines an entire run: the servers, the clients,
      and every crash, disk fault and lost message. `,
      html('code', {}, `raft-sim --seed ${seed}`),
      ' reproduces the same run.',
    ),
  );

  // The player seeks to the end first, so the first scene drawn is the final one.
  let isKnown = false;
  const draw = () => {
    if (isKnown || !run.ending) return;
    isKnown = true;
    result.replaceChildren(...summary(run.ending));
    const firstLeader = run.events.find(({ what }) => what.kind === 'leads')?.at ?? 0;
    // Play a passing seed faster, because it lasts many seconds.
    player.slowdown = run.ending.broken ? DEFAULT_SLOWDOWN : 5;
    player.seek((run.ending.broken ? run.end : firstLeader) - LEAD_MS);
  };
  return { guide: [guide], show: { run, draw }, seek: Infinity };
}
