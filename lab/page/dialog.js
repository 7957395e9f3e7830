// The dialog that shows a source file. source.js loads it on demand, because the first page does not need it.

import { html } from '../draw/dom.js';

/** Opens a dialog with the file at `href`, scrolled to the first line that satisfies `isMarked`. */
export async function showSource(href, title, isMarked) {
  const response = await fetch(href);
  const text = response.ok ? await response.text() : `${href} is missing; run \`make lab\` to copy it.`;
  const lines = text.split('\n').map((line) => {
    const className = isMarked(line) ? 'marked' : line.trimStart().startsWith('//') && 'comment';
    return html('div', { class: className }, line || ' ');
  });

  const dialog = html(
    'dialog',
    { class: 'card', 'aria-label': title, close: () => dialog.remove() },
    html('div', { class: 'bar' }, html('code', {}, title), html('button', { click: () => dialog.close() }, 'Close')),
    html('pre', { tabindex: 0 }, lines),
  );
  document.body.append(dialog);
  dialog.showModal();
  dialog.querySelector('.marked')?.scrollIntoView({ block: 'center', inline: 'start' });
}
