// Links to the engine sources that `make lab` copies next to the page. Each opens a dialog at the relevant line.

import { html } from '../draw/dom.js';

function link(text, href, title, isMarked) {
  const click = async (event) => {
    event.preventDefault();
    const { showSource } = await import('./dialog.js');
    showSource(href, title, isMarked);
  };
  return html('a', { href, click, class: 'source' }, text);
}

/** Returns a link to a function defined in raft/. */
export function functionLink([file, name]) {
  const isMarked = (line) => new RegExp(`\\bfn ${name}\\b`).test(line);
  return link(`raft/${file}`, `built/raft/${file}.txt`, `raft-proto/src/raft/${file}`, isMarked);
}

/** Returns a link to a mutant's patch. */
export function patchLink(text, mutant) {
  return link(text, `built/${mutant}.patch.txt`, `the mutant ${mutant}`, (line) => /^[-+] /.test(line));
}
