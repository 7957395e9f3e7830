// The review questions that follow the last lesson of the tour.

import { html } from '../draw/dom.js';
import { addressOf } from './index.js';

/** Each question has its text, the name of the lesson that demonstrates the answer, and the answer. */
const QUESTIONS = [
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

export function review() {
  const question = ([text, lesson, answer]) =>
    html(
      'details',
      {},
      html('summary', {}, text),
      html('p', {}, answer, ' ', html('a', { href: addressOf(lesson) }, 'Review the lesson.')),
    );
  return html(
    'div',
    { class: 'questions' },
    html('h2', {}, 'You have finished the tour. Can you answer these questions?'),
    QUESTIONS.map(question),
  );
}
