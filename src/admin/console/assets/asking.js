// Repeats a request while a page is shown.

const AFTER_TROUBLE_MS = 10_000;

/**
 * @template T
 * @typedef {{ answer: T | null, trouble: (Error & { status?: number }) | null, stop: () => void }} Asked
 */

/**
 * Calls `question` now, and again `againMs` after each response. The returned object holds the latest `answer`, the
 * error as `trouble` while requests fail, and a `stop` function.
 * @template T
 * @param {() => Promise<T>} question
 * @param {number} againMs
 * @param {() => void} redraw
 * @returns {Asked<T>}
 */
export function keepAsking(question, againMs, redraw) {
  let [timer, isStopped] = [null, false];
  const asked = { answer: null, trouble: null, stop: () => ((isStopped = true), clearTimeout(timer)) };
  const round = async () => {
    try {
      if (!document.hidden || !asked.answer) [asked.answer, asked.trouble] = [await question(), null];
    } catch (error) {
      asked.trouble = error;
    }
    if (isStopped) return;
    timer = setTimeout(round, asked.trouble ? Math.min(againMs, AFTER_TROUBLE_MS) : againMs);
    redraw();
  };
  round();
  return asked;
}
