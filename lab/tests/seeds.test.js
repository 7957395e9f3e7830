// Checks that a seed produces the same run in the browser as in raft-sim. LAB_SEEDS sets the number of seeds to
// compare.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { BUILT, checkLayout } from './browser.js';
import { SITE, labTest, openLab, shown } from './lab.js';

const SEEDS = Number(process.env.LAB_SEEDS ?? 20);

/** Navigates to a URL without reloading the page and waits for the seed's summary. */
async function summaryOf(page, query) {
  await page.evaluate((address) => {
    document.getElementById('summary')?.remove();
    history.pushState(null, '', address);
    dispatchEvent(new PopStateEvent('popstate'));
  }, query);
  return page.locator('#summary').textContent();
}

async function compare(page, ...words) {
  const { stdout } = await promisify(execFile)(path.join(BUILT, 'raft-sim'), words);
  const [, steps, hash] = stdout.match(/(\d+) steps, trace hash (\w+)/);
  const summary = await summaryOf(page, new URL(stdout.match(/http:\S+/)[0]).search);
  assert.match(summary, new RegExp(`^All checks passed. ${steps} steps .* ${hash}`), words.join(' '));
}

labTest(`the URLs that raft-sim prints reproduce its trace hashes for ${SEEDS} seeds`, async (t) => {
  const page = await openLab(t, '');
  for (let seed = 0; seed < SEEDS; seed++) await compare(page, '--seed', String(seed));
  await compare(page, '--seed', String(2n ** 64n - 1n), '--long-links', '--upgrades', '--without', 'groups,network');
  await shown(page);
  await checkLayout(page, 'seed');
});

labTest('a failing seed starts shortly before the failure and reports the violated rule', async (t) => {
  const page = await openLab(t, '');
  let summary = '';
  for (let seed = 0; !summary.includes('fails'); seed++) {
    assert.ok(seed < 200, 'no seed detected a server that votes twice');
    summary = await summaryOf(page, `?seed=${seed}&mutant=votes-twice&without=groups`);
  }

  await shown(page);
  assert.match(summary, /one vote per term/);
  const end = Number(await page.getByRole('slider').getAttribute('max'));
  assert.ok(end - parseFloat(await page.locator('#clock').textContent()) <= 101);

  await page.getByRole('slider').press('End');
  assert.match(await page.locator('#broken:visible').textContent(), /one vote per term/);
  await checkLayout(page, 'failed-seed');
  await page.getByRole('slider').press('PageDown');
  await page.locator('#broken').waitFor({ state: 'hidden' });
});

labTest('an invalid URL produces an error that lists the valid values', async (t) => {
  const page = await openLab(t, '');
  for (const [query, text] of Object.entries({
    'seed=<b>': /whole number below 2\^64, not "<b>"/,
    'seed=1&group=999': /only has groups 1 to/,
    'seed=1&with=huge': /the features are many-groups, groups, long-links/,
    'seed=1&mutant=../x': /rules to break are/,
    'tour=99': /steps 1 to 13/,
    'play=2': /3 to 7 servers/,
  })) {
    await page.goto(`${SITE}?${query}`);
    assert.match(await page.locator('#guide .banner').textContent(), text);
  }
});
