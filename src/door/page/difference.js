// Draws the difference between two values.
import { TEXT_BYTES_MAX, read, reasonOf } from './api.js';
import { visible } from './bytes.js';
import { element, hint } from './dom.js';
import { counted, size } from './format.js';
import { compare, splitLines } from './lines.js';

const CONTEXT_LINES = 3;
const ROWS_MAX = 2000;

/** @typedef {['del' | 'ins' | 'span' | 'i', string]} Row "i" stands for omitted lines */

/** @param {string[]} lines @param {Hunk[]} hunks @returns {Generator<Row>} */
function* rowsOf(lines, hunks) {
  let done = 0;
  for (const [i, { start, end, added }] of hunks.entries()) {
    const from = Math.max(done, start - CONTEXT_LINES);
    if (from > done) yield ['i', '…'];
    done = Math.min(end + CONTEXT_LINES, hunks[i + 1]?.start ?? lines.length);
    for (const line of lines.slice(from, start)) yield ['span', `  ${line}`];
    for (const line of lines.slice(start, end)) yield ['del', `- ${line}`];
    for (const line of added) yield ['ins', `+ ${line}`];
    for (const line of lines.slice(end, done)) yield ['span', `  ${line}`];
  }
  if (done < lines.length) yield ['i', '…'];
}

/** @param {string} before @param {string} after */
export function drawTexts(before, after) {
  if (before === after) return hint(before ? 'The value is the same.' : 'The value is empty.');
  const lines = splitLines(before);
  const rows = [...rowsOf(lines, compare(lines, splitLines(after)))];
  // A CR is shown unless all lines end with CRLF.
  const lineEnd = /(^|[^\r])\n/.test(before) || /(^|[^\r])\n/.test(after) ? /\n$/ : /\r\n$/;
  const drawn = element(
    'pre',
    { className: 'difference' },
    ...rows
      .slice(0, ROWS_MAX)
      .map(([tag, line]) =>
        element(tag, {}, line.replace(lineEnd, '').split('\t').map(visible).join('\t')),
      ),
  );
  if (rows.length > ROWS_MAX) {
    drawn.append(element('i', {}, `… and ${counted(rows.length - ROWS_MAX, 'more line')}`));
  } else if (before && after && before.endsWith('\n') !== after.endsWith('\n')) {
    drawn.append(
      element('i', {}, `The final newline is ${after.endsWith('\n') ? 'added' : 'removed'}.`),
    );
  }
  return drawn;
}

/** @typedef {Pick<Stored, 'text' | 'size'>} Value */

/** @param {Value} before @param {Value} after */
export function drawValues(before, after) {
  if (before.text !== null && after.text !== null) return drawTexts(before.text, after.text);
  return hint(
    Math.max(before.size, after.size) > TEXT_BYTES_MAX
      ? `Only values up to ${size(TEXT_BYTES_MAX)} are compared.`
      : 'The value is not text.',
  );
}

/**
 * Reads a key at two points, and draws the difference.
 * @param {Name} name
 * @param {(string | null)[]} points "" is the present, and null stands for an absent key
 */
export async function drawVersions(name, points) {
  try {
    const [before, after] = await Promise.all(
      points.map((point) => (point === null ? { text: '', size: 0 } : read(name, { point }))),
    );
    return drawValues(before, after);
  } catch (error) {
    return hint(`Cannot read the versions: ${reasonOf(error)}.`);
  }
}
