// Draws lines over time, from zero to a round maximum.
import { element } from './dom.js';
import { duration } from './format.js';

/** @typedef {{ms: number, value: number | null}} Point a null value is a gap in the line */
/** @typedef {{colour: string, points: Point[]}} Line the colour is a class of page.css */

const SVG = 'http://www.w3.org/2000/svg';

/**
 * Returns the least of 1, 2, 5, 10, 20… that is at least `value`.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((factor) => power * factor >= value) ?? 10);
}

/**
 * @param {HTMLElement} into
 * @param {Line[]} lines
 * @param {{endMs: number, spanMs: number, unit: string}} axes
 */
export function drawChart(into, lines, { endMs, spanMs, unit }) {
  const values = lines.flatMap(({ points }) => points.map(({ value }) => value ?? 0));
  const top = roundUp(values.reduce((a, b) => Math.max(a, b), 1));
  const svg = document.createElementNS(SVG, 'svg');
  svg.setAttribute('viewBox', '0 0 100 100');
  svg.setAttribute('preserveAspectRatio', 'none');
  for (const { colour, points } of lines) {
    const path = document.createElementNS(SVG, 'path');
    path.setAttribute('class', colour);
    path.setAttribute(
      'd',
      points
        .map(({ ms, value }, i) => {
          if (value === null) return '';
          const x = (100 - (100 * (endMs - ms)) / spanMs).toFixed(2);
          const y = (100 - (100 * value) / top).toFixed(2);
          // The empty stroke shows a point between two gaps as a dot.
          return (points[i - 1]?.value ?? null) === null ? `M${x} ${y}h0` : `L${x} ${y}`;
        })
        .join(''),
    );
    svg.append(path);
  }
  /** @param {string} className @param {string[]} texts */
  const axis = (className, texts) =>
    element('div', { className }, ...texts.map((text) => element('span', {}, text)));
  into.replaceChildren(
    axis(
      'y',
      [top, top / 2, 0].map((value) => `${value.toLocaleString()} ${unit}`),
    ),
    svg,
    axis('x', [`${duration(spanMs)} ago`, 'now']),
  );
}
