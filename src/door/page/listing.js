// The listing of a directory: its path, its filter, and one page of entries.
//
// The nodes apply a prefix and a filter on values. They cannot search inside names, so for that the
// page reads the listing until it has enough matches. The document never holds more than one page.
import { fetchJson, reasonOf } from './api.js';
import { AFTER_INTERNAL, isInternal, label, nameOf, nameOfText } from './bytes.js';
import { at, drawName, element, latestOnly, typed } from './dom.js';
import { counted, size, when } from './format.js';
import { currentPlace, linkTo, linkWith } from './place.js';

const PAGE_ENTRIES = 100;
const REQUEST_ENTRIES = 1000; // the most that a node returns
const SEARCHED_MAX = 250000; // names for one page, so that a typo does not scan a whole cluster
const TYPING_MS = 200;

/** @type {Record<string, string>} */
const PLACEHOLDERS = {
  contains: 'Filter',
  prefix: 'Beginning of the name',
  where: "age >= 18 and city = 'Oslo'",
};

const filterInput = typed('filter', HTMLInputElement);
const bySelect = typed('filter-by', HTMLSelectElement);
const deepBox = typed('filter-deep', HTMLInputElement);
const startLoading = latestOnly();

/** @type {Map<Name, Name>} where the previous page begins, for each page that Next has led to */
const previousPages = new Map();
let shownQuery = '';
let shownAfter = '';
let nextAfter = '';
let typingTimer = 0;

/** @param {Place} place */
function queryOf({ directory, filter, by, isDeep }) {
  return (
    `/v1/kv?prefix=${directory}${by === 'prefix' ? nameOfText(filter) : ''}` +
    (isDeep ? '' : '&delimiter=/') +
    (by === 'where' && filter ? `&where=${encodeURIComponent(filter)}` : '')
  );
}

/**
 * Returns a page of entries, and the name after which the next page begins, or "".
 * @param {Place} place @param {AbortSignal} signal
 * @param {(entries: Entry[], searched: number) => void} onProgress
 */
async function fetchPage(place, signal, onProgress) {
  const wanted = place.by === 'contains' ? place.filter.toLowerCase() : '';
  /** @type {Entry[]} */
  const entries = [];
  let after = place.after;
  for (let searched = 0; searched < SEARCHED_MAX; ) {
    const limit = wanted ? REQUEST_ENTRIES : PAGE_ENTRIES + 1;
    /** @type {{entries: Entry[], next: string | null}} */
    const page = await fetchJson(`${queryOf(place)}&limit=${limit}&start_after=${after}`, {
      signal,
    });
    for (const entry of page.entries) {
      const name = nameOf(entry);
      const isMarker = name.endsWith('/') && entry.size === 0; // what mkdir stores
      const isShown =
        !isInternal(name) &&
        !isMarker &&
        (!wanted || label(name.slice(place.directory.length)).toLowerCase().includes(wanted));
      if (isShown && entries.length === PAGE_ENTRIES) return { entries, after };
      if (isShown) entries.push(entry);
      after = isInternal(name) ? AFTER_INTERNAL : name;
    }
    if (!page.next) return { entries, after: '' };
    searched += page.entries.length;
    onProgress(entries, searched);
  }
  return { entries, after };
}

/** @param {Entry} entry @param {Name} directory */
function drawEntry(entry, directory) {
  const name = nameOf(entry);
  const link = element(
    'a',
    {},
    name === directory ? '(value of the directory)' : drawName(name.slice(directory.length)),
  );
  if (entry.size === undefined) {
    Object.assign(link, { className: 'directory', href: linkTo({ directory: name }) });
  } else {
    link.dataset.key = name;
  }
  return element(
    'tr',
    {},
    element(
      'td',
      {},
      link,
      ...(entry.type ? [element('span', { className: 'tag' }, entry.type)] : []),
    ),
    element('td', { className: 'number' }, entry.size === undefined ? '' : size(entry.size)),
    element(
      'td',
      { className: 'when' },
      entry.modified_at ? when(Date.parse(entry.modified_at)) : '',
    ),
  );
}

/** Makes the links of keys keep the listing as it is, and marks the open key. */
function updateLinks() {
  const place = currentPlace();
  for (const link of at('entries').querySelectorAll('a')) {
    const key = link.dataset.key;
    if (key === undefined) continue;
    link.href = linkTo({ ...place, key });
    link.setAttribute('aria-current', String(key === place.key));
    if (link === document.activeElement) link.scrollIntoView({ block: 'nearest' });
  }
}

/**
 * Keeps the keyboard's focus on its entry.
 * @param {Entry[]} entries
 * @param {Name} directory
 */
function drawEntries(entries, directory) {
  const focused = at('entries').querySelector(':focus')?.textContent;
  at('entries').replaceChildren(...entries.map((entry) => drawEntry(entry, directory)));
  updateLinks();
  [...at('entries').querySelectorAll('a')].find((link) => link.textContent === focused)?.focus();
}

/** @param {Name} directory */
function drawPath(directory) {
  const parts = directory.match(/[^/]*\//g) ?? [];
  at('path').replaceChildren(
    element('a', { href: '#' }, 'All keys'),
    ...parts.map((part, i) =>
      element('a', { href: linkTo({ directory: parts.slice(0, i + 1).join('') }) }, drawName(part)),
    ),
  );
  at('delete-directory').hidden = !directory || isInternal(directory);
}

/** @param {Place} place */
async function load(place) {
  const signal = startLoading();
  let text = '';
  at('listing').setAttribute('aria-busy', 'true');
  const page = await fetchPage(place, signal, (entries, searched) => {
    if (entries.length !== at('entries').childElementCount || searched === REQUEST_ENTRIES) {
      drawEntries(entries, place.directory);
    }
    at('listing-text').textContent = `Searched ${counted(searched, 'name')}…`;
  }).catch((error) => {
    text = `Cannot list the keys: ${reasonOf(error)}.`;
    return { entries: [], after: '' };
  });
  if (signal.aborted) return;
  if (page.after && page.entries.length < PAGE_ENTRIES) {
    text = `Searched ${counted(SEARCHED_MAX, 'name')}. The next page continues the search.`;
  } else if (!text && !page.entries.length) {
    text = place.filter ? 'No key matches the filter.' : 'There are no keys here.';
  }
  nextAfter = page.after;
  drawEntries(page.entries, place.directory);
  at('listing-text').textContent = text;
  at('listing').setAttribute('aria-busy', 'false');
  at('pages').hidden = !page.after && !place.after;
  at('next').setAttribute('aria-disabled', String(!page.after));
  at('previous').setAttribute('aria-disabled', String(!place.after));
  at('previous').textContent =
    !place.after || previousPages.has(place.after) ? 'Previous page' : 'First page';
}

/** @param {Place} place @param {boolean} isStale whether keys have been written since */
export function showListing(place, isStale) {
  const query = linkTo({ ...place, key: null, after: '' });
  if (query !== shownQuery) {
    previousPages.clear();
    drawPath(place.directory);
    if (!typingTimer) filterInput.value = place.filter;
    filterInput.placeholder = PLACEHOLDERS[place.by] ?? '';
    bySelect.value = place.by;
    deepBox.checked = place.isDeep;
  }
  if (isStale || query !== shownQuery || place.after !== shownAfter) load(place);
  else updateLinks();
  shownQuery = query;
  shownAfter = place.after;
}

function applyFilter() {
  clearTimeout(typingTimer);
  typingTimer = 0;
  const changes = { filter: filterInput.value, by: bySelect.value, isDeep: deepBox.checked };
  location.replace(linkWith({ ...changes, after: '' }));
}

filterInput.addEventListener('input', () => {
  clearTimeout(typingTimer);
  // A filter on values reads every value, so it waits for Enter.
  const isLive = bySelect.value !== 'where' || !filterInput.value;
  typingTimer = isLive ? setTimeout(applyFilter, TYPING_MS) : 0;
});
bySelect.addEventListener('change', applyFilter);
deepBox.addEventListener('change', applyFilter);
filterInput.addEventListener('keydown', (event) => event.key === 'Enter' && applyFilter());

at('next').addEventListener('click', () => {
  if (!nextAfter || at('listing').getAttribute('aria-busy') === 'true') return;
  previousPages.set(nextAfter, shownAfter);
  location.hash = linkWith({ after: nextAfter });
});
at('previous').addEventListener('click', () => {
  location.hash = linkWith({ after: previousPages.get(shownAfter) ?? '' });
});

at('listing').addEventListener('keydown', (event) => {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  /** @type {HTMLElement[]} */
  const stops = [filterInput, ...at('entries').querySelectorAll('a')];
  const from = stops.findIndex((stop) => stop === event.target);
  if (!step || (from < 0 && event.target !== at('listing'))) return;
  event.preventDefault();
  stops[Math.max(from, 0) + step]?.focus();
});
