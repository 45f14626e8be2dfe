// The status page's view of history: the versions of the open key, or else the latest changes in
// the directory, and the difference that one change made. Stored data is inserted only as text.
import { at, element, fetchOk, label, nameOf, selection, size, textOf, visible, when } from './page.js';

const PAGE_CHANGES = 25;
const COMPARED_BYTES = 256 * 1024;
const TABLE_CELLS = 4e6; // beyond this, the differing middle is shown as removed and added whole
const CONTEXT_LINES = 3;
const VERBS = { create: 'created', update: 'changed', attributes: 'changed the attributes of', delete: 'deleted', expire: 'expired:' };

// --- Differences between texts

// Returns [sign, line] pairs that turn `a` into `b`, by a longest common subsequence.
function alignLines(a, b) {
  if (a.length * b.length > TABLE_CELLS) return [...a.map((line) => ['-', line]), ...b.map((line) => ['+', line])];
  const width = b.length + 1;
  const common = new Uint32Array((a.length + 1) * width);
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      const cell = i * width + j;
      common[cell] = a[i] === b[j] ? common[cell + width + 1] + 1 : Math.max(common[cell + width], common[cell + 1]);
    }
  }
  const lines = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (i < a.length && a[i] === b[j]) {
      lines.push([' ', a[i++]]);
      j++;
    } else if (i < a.length && (j === b.length || common[(i + 1) * width + j] >= common[i * width + j + 1])) {
      lines.push(['-', a[i++]]);
    } else {
      lines.push(['+', b[j++]]);
    }
  }
  return lines;
}

// Lines keep their line ends, so that a missing last one counts as a difference.
function compareTexts(before, after) {
  const [a, b] = [before, after].map((text) => text.match(/[^\n]*\n|[^\n]+/g) || []);
  let head = 0;
  while (head < a.length && a[head] === b[head]) head++;
  let tail = 0;
  while (head + tail < Math.min(a.length, b.length) && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const same = (lines) => lines.map((line) => [' ', line]);
  return [...same(a.slice(0, head)), ...alignLines(a.slice(head, a.length - tail), b.slice(head, b.length - tail)), ...same(a.slice(a.length - tail))];
}

function drawLines(lines) {
  const drawn = document.createDocumentFragment();
  let isInGap = false;
  lines.forEach(([sign, line], i) => {
    const isNear = lines.slice(Math.max(0, i - CONTEXT_LINES), i + CONTEXT_LINES + 1).some(([other]) => other !== ' ');
    const text = line.replace(/\n$/, '').split('\t').map(visible).join('\t');
    if (isNear) drawn.append(element({ '+': 'ins', '-': 'del', ' ': 'span' }[sign], sign + ' ' + text));
    else if (!isInGap) drawn.append(element('span', '…', 'gap'));
    isInGap = !isNear;
  });
  return drawn;
}

// --- One change

const dateOf = (change) => when(Number(change.changed_at_us) / 1000);
const writerOf = (change) => change.user && change.claim ? change.user + ' (' + change.claim + ')' : change.user || change.claim || '';
const runOf = (change) => change.label ? ' label:' + change.label + (change.host ? ' on ' + change.host : '') : '';
const authorOf = (change) => visible((writerOf(change) + runOf(change)).trimStart());
let latestChange = 0; // the number of the latest request; older responses are ignored

// Returns the text of a version, or null if it is not text.
async function fetchText(path) {
  if (!path) return '';
  const text = textOf(await (await fetchOk(path)).arrayBuffer());
  return text === null || text.includes('\0') ? null : text;
}

async function differenceOf(change, paths) {
  if (change.kind === 'attributes') return 'The value did not change.';
  if (change.old_value_purged) return 'The old value was purged.';
  if (Math.max(change.size, change.old_size) > COMPARED_BYTES) return 'Only values up to ' + size(COMPARED_BYTES) + ' are compared.';
  const [before, after] = await Promise.all(paths.map(fetchText));
  if (before === null || after === null) return 'The value is not text.';
  if (before === after) return before ? 'The value did not change.' : 'The value is empty.';
  return drawLines(compareTexts(before, after));
}

async function showChange(change) {
  const request = ++latestChange;
  const name = nameOf(change);
  const path = '/v1/kv?key=' + name + '&at=' + change.transaction;
  const paths = [change.kind === 'create' || change.old_value_purged ? null : path + '~', change.version === '0' ? null : path];
  at('difference').hidden = false;
  at('difference-key').replaceChildren(element('bdi', label(name)));
  at('difference-meta').textContent = dateOf(change) + ', ' + size(Number(change.old_size)) + ' → ' + size(Number(change.size)) +
    '. To take it back: cairn undo ' + change.transaction;
  at('difference-text').textContent = '…';
  [at('difference-before'), at('difference-after')].forEach((link, i) => {
    link.hidden = !paths[i];
    link.href = paths[i] || '';
    link.download = label(name.split('/').pop()) || 'value';
  });
  at('difference').scrollIntoView({ block: 'nearest' });
  const shown = await differenceOf(change, paths).catch((error) => 'Cannot read the versions: ' + error.message);
  if (request === latestChange) at('difference-text').replaceChildren(shown);
}

// --- The list of changes

let latestList = 0;
let nextPage = '';

function drawChange(change) {
  const row = element('tr');
  const cell = element('td', VERBS[change.kind] + ' ');
  const button = element('button', undefined, 'key');
  button.type = 'button';
  button.append(element('bdi', label(nameOf(change).slice(selection.directory.length)) || '(this directory)'));
  button.addEventListener('click', () => showChange(change));
  cell.append(button);
  if (change.other_key !== undefined || change.other_key_b64 !== undefined) {
    const other = nameOf({ key: change.other_key, key_b64: change.other_key_b64 });
    cell.append(change.kind === 'delete' ? ', by a rename to ' : ', by a rename from ', element('bdi', label(other)));
  }
  row.append(cell, element('td', authorOf(change), 'author'), element('td', dateOf(change), 'when'));
  return row;
}

async function loadChanges(page) {
  const request = ++latestList;
  const { directory, key } = selection;
  const scope = key === null ? 'prefix=' + directory : 'key=' + key;
  const answer = await fetch(location.origin + '/v1/history?limit=' + PAGE_CHANGES + '&' + scope + '&page=' + page)
    .then((response) => response.json())
    .catch((error) => ({ title: error.message }));
  if (request !== latestList) return;
  if (!page) at('changes').replaceChildren();
  at('changes').append(...(answer.changes || []).map(drawChange));
  const isEmpty = !at('changes').childElementCount;
  nextPage = answer.changes ? answer.next_page : page;
  at('history').hidden = answer.code === 'ERR_UNSUPPORTED';
  at('history-title').replaceChildren(...(key === null ? ['Changes in this directory'] : ['Versions of ', element('bdi', label(key))]));
  at('changes-table').hidden = isEmpty;
  at('older').hidden = !nextPage;
  at('history-text').textContent = answer.changes ? (isEmpty ? 'Nothing has changed within the history that is kept.' : '')
    : answer.code === 'ERR_NO_HISTORY' ? 'No history is kept here. An administrator can turn it on with: cairn history keep PREFIX --for 30d'
      : 'Cannot list the changes: ' + (answer.detail || answer.title);
}

function showSelection() {
  latestChange++;
  at('difference').hidden = true;
  loadChanges('');
}

at('difference-close').addEventListener('click', () => (at('difference').hidden = true));
at('older').addEventListener('click', () => loadChanges(nextPage));
addEventListener('selection', showSelection);
showSelection();
