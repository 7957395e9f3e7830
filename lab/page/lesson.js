// The guide panel for the tour and for "Break a rule". It shows the lesson text and a button that advances the lesson.

import { html, write } from '../draw/dom.js';
import { TOUR, addressOf } from '../lessons/index.js';
import { Performance, rehearse } from '../lessons/script.js';
import { Engine, Refusal } from './engine.js';
import { functionLink } from './source.js';

/** Renders text, marking the words between asterisks as newly defined terms. */
const prose = (text) => text.split('*').map((part, place) => (place % 2 ? html('dfn', {}, part) : part));

function conclusion(lesson, { seen, why }, review) {
  const [tone, heading] = lesson.intact ? ['bad', 'Why the rule exists. '] : ['good', 'Why it is safe. '];
  return html(
    'div',
    { class: 'conclusion' },
    html('p', {}, prose(seen)),
    html('p', { class: `banner ${tone}` }, html('b', {}, heading), prose(why)),
    html(
      'p',
      { class: 'faint' },
      'The rule is implemented in ',
      functionLink(lesson.source),
      '. ',
      lesson.intact && html('a', { href: addressOf(lesson.intact) }, 'See the same scenario with the rule enforced.'),
    ),
    review,
  );
}

/** Rehearses a lesson and returns its guide and its `Show`. `next` holds the label and URL of the following page. */
export async function perform({ player, go, query }, lesson, { mutant, head, next, review }) {
  const engine = await Engine.load(mutant);
  const { seed, end } = await rehearse(engine, lesson, Number(query.get('from')) || 1);
  const performance = new Performance(engine, lesson, seed);
  const { run } = performance;

  const press = () => {
    if (performance.result) return go(next[1]);
    if (performance.question) performance.answer();
    else player.seek(end);
    player.play(true);
  };
  const again = () => go(`?${new URLSearchParams({ ...Object.fromEntries(query), from: seed + 1 })}`);

  const story = html('div', { class: 'story', 'aria-live': 'polite', tabindex: 0 });
  const button = html('button', { id: 'go', class: 'primary', click: press });
  const guide = [
    head,
    story,
    html(
      'div',
      { class: 'bar' },
      button,
      html('button', { click: again, title: 'Replay this step with different random timing' }, 'Replay'),
    ),
  ];

  let displayed;
  const draw = () => {
    const { question, result } = performance;
    write(button, result ? next[0] : (question?.button ?? 'Skip ahead'));
    button.classList.toggle('primary', Boolean(question ?? result));
    if (!(question ?? result) || displayed === (question ?? result)) return;
    displayed = question ?? result;
    story.append(question ? html('p', {}, prose(question.text)) : conclusion(lesson, result, review));
    story.scrollTop = story.lastChild.offsetTop - story.offsetTop;
  };

  // The cluster keeps running after the lesson ends.
  const extend = (time) => (performance.result ? run.moveTo(time) : performance.extend(time));
  const isWaiting = () => !performance.question && !performance.result && run.now === run.end;
  const hurries = () =>
    !lesson.isAboutTime && isWaiting() && run.scene.messages.every(({ content }) => content.topic === 'heartbeat');
  const firstWrite = run.scene.writes.findLast(({ outcome }) => outcome !== 'waiting')?.number + 1 || 0;
  return { guide, show: { run, extend, draw, hurries, horizon: end, firstWrite } };
}

export function chooser(go, label, options, chosen) {
  const select = html(
    'select',
    { id: 'chooser', 'aria-label': label, change: () => go(select.value) },
    options.map(([text, value]) => html('option', { value }, text)),
  );
  select.value = chosen;
  return select;
}

/** `?tour=N` */
export async function tour(page) {
  const number = Number(page.query.get('tour') ?? 1);
  const step = TOUR[number - 1];
  if (!step) throw new Refusal(`the tour only has steps 1 to ${TOUR.length}`);
  const options = TOUR.map(({ name, title }, place) => [`${place + 1}. ${title}`, addressOf(name)]);
  const head = html(
    'div',
    { class: 'head' },
    html('progress', { max: TOUR.length, value: number, 'aria-label': `Step ${number} of ${TOUR.length}` }),
    chooser(page.go, 'Tour step', options, addressOf(step.name)),
  );
  const next = number < TOUR.length ? ['Next step', `?tour=${number + 1}`] : ['Now break a rule', '?break=votes-twice'];
  const review = number === TOUR.length && (await import('../lessons/review.js')).review();
  return perform(page, (await step.load())[step.name], { head, next, review });
}
