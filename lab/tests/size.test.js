// The download budget of the lab. budgets.js has the time budgets, whose results depend on the machine.

import assert from 'node:assert/strict';
import { gzipSync } from 'node:zlib';

import { open } from './browser.js';
import { SITE, labTest } from './lab.js';

const MAX_BYTES = 832 * 1024;

labTest('the first lesson loads at most 832 KiB', async (t) => {
  const [page, sizes] = [await open(t), new Map()];
  page.on('response', (response) =>
    sizes.set(
      response.url(),
      response.body().then((body) => gzipSync(body).length),
    ),
  );
  await page.goto(SITE);
  await page.locator('.story p').waitFor();

  const bytes = (await Promise.all(sizes.values())).reduce((sum, size) => sum + size);
  t.diagnostic(`${bytes} bytes compressed`);
  assert.ok([...sizes.keys()].some((url) => url.endsWith('.wasm')));
  assert.ok(bytes <= MAX_BYTES);
});
