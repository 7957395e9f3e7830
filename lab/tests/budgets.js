// All of the lab's budgets. The times depend on the machine, so this is a release check instead of a part of CI.
//
// The time limits apply to CPU time. Load on the machine can increase CPU time, because CPUs share cores and caches,
// but never reduces it, so the best of several measurements is used. Wall-clock times are printed for reference.

import assert from 'node:assert/strict';

import { open } from './browser.js';
import { SITE, labTest, openLab } from './lab.js';
import './size.test.js';

const MAX_START_MS = 1000;
const MAX_FRAME_MS = 50;
const FRAMES = 200;
const MEASUREMENTS = 5;

const percentile99 = (values) => values.toSorted((a, b) => a - b)[Math.ceil(0.99 * values.length) - 1];

/** Returns the wall-clock time and main-thread CPU time of each frame in a Chromium trace, in milliseconds. */
function framesOf({ traceEvents }) {
  const marks = traceEvents.filter(({ name, args }) => name === 'TimeStamp' && args.data.message === 'frame');
  const isOfPage = ({ pid, tid }) => pid === marks[0].pid && tid === marks[0].tid;
  const tasks = traceEvents.filter(
    (event) => event.name === 'ThreadControllerImpl::RunTask' && event.tdur && isOfPage(event),
  );
  return marks.slice(1).map(({ ts: end }, place) => {
    const own = tasks.filter(({ ts }) => marks[place].ts <= ts && ts < end);
    return { clock: (end - marks[place].ts) / 1000, cpu: own.reduce((sum, { tdur }) => sum + tdur / 1000, 0) };
  });
}

/** Repeats a CPU time measurement until one is within the limit, and fails if none is. */
async function assertWithin(limitMs, measure) {
  const times = [];
  while (times.length < MEASUREMENTS) {
    times.push(await measure());
    if (times.at(-1) > 0 && times.at(-1) <= limitMs) return;
  }
  assert.fail(`the limit is ${limitMs} ms, but the measurements were ${times.map(Math.round).join(', ')} ms`);
}

async function startMs(t) {
  const page = await open(t);
  await page.addInitScript(() => {
    const recordStart = () => document.querySelector('.story p') && (window.startMs ??= performance.now());
    new MutationObserver(recordStart).observe(document, { childList: true, subtree: true });
  });

  const session = await page.context().newCDPSession(page);
  await session.send('Performance.enable');
  await page.goto(SITE);
  const clockMs = await (await page.waitForFunction(() => window.startMs)).jsonValue();
  const { metrics } = await session.send('Performance.getMetrics');
  const cpuMs = 1000 * metrics.find(({ name }) => name === 'ProcessTime').value;

  t.diagnostic(`first lesson: ${cpuMs.toFixed(0)} ms CPU, ${clockMs.toFixed(0)} ms wall clock`);
  await page.close();
  return cpuMs;
}

async function frameMs(t) {
  const page = await openLab(t, '?play=5&from=1');
  await page.getByLabel('Speed').selectOption('1');
  await page.getByLabel('Keep writing').check();
  await page.locator('#writes .applied').first().waitFor();

  const browser = page.context().browser();
  await browser.startTracing(page, { categories: ['toplevel', 'devtools.timeline'] });
  await page.evaluate(async (count) => {
    for (let frame = 0; frame <= count; frame++) {
      await new Promise(requestAnimationFrame);
      console.timeStamp('frame');
    }
  }, FRAMES);

  const frames = framesOf(JSON.parse(await browser.stopTracing()));
  const [cpuMs, clockMs] = ['cpu', 'clock'].map((kind) => percentile99(frames.map((frame) => frame[kind])));
  t.diagnostic(`99th percentile: ${cpuMs.toFixed(1)} ms CPU, ${clockMs.toFixed(1)} ms wall clock`);
  assert.equal(frames.length, FRAMES);
  assert.ok(
    Math.max(...(await page.locator('.log.head .cells div').allTextContents())) >= 50,
    'the load should create at least 50 entries',
  );
  await page.close();
  return cpuMs;
}

labTest('the page starts within a second', (t) => assertWithin(MAX_START_MS, () => startMs(t)));

labTest('99% of frames take at most 50 ms with five servers under load', (t) =>
  assertWithin(MAX_FRAME_MS, () => frameMs(t)),
);
