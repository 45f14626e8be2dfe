// The list of changes of the open key, or else of the directory, and the difference that each made.
import { Failure, listChanges, reasonOf, valuePath } from './api.js';
import { directoryOf, label, nameOf, visible } from './bytes.js';
import { drawVersions } from './difference.js';
import { at, button, drawName, element, hint, latestOnly, lazyDetails } from './dom.js';
import { size, when } from './format.js';
import { linkTo, scopeOf } from './place.js';
import { openUndo } from './undo.js';

const PAGE_CHANGES = 25;
const VERBS = {
  create: 'created',
  update: 'changed',
  attributes: 'attributes',
  delete: 'deleted',
  expire: 'expired',
};

const startLoading = latestOnly();
let shownScope = '';

/** @param {Change} change */
function authorOf({ user, claim, label: run, host }) {
  const writer = user && claim ? `${user} (${claim})` : user || claim;
  return visible(
    [writer, run && `label:${run}`, run && host && `on ${host}`].filter(Boolean).join(' '),
  );
}

/** @param {Change} change @param {Scope} scope */
async function drawDetails(change, scope) {
  const name = nameOf(change);
  const before =
    change.kind === 'create' || change.old_value_purged ? null : `${change.transaction}~`;
  const after = change.version === '0' ? null : change.transaction;
  const download = label(name.slice(directoryOf(name).length)) || 'value';
  const actions = element(
    'div',
    { className: 'actions' },
    button('Undo…', () => openUndo(change.transaction, scope, name)),
  );
  if ('prefix' in scope) {
    actions.append(element('a', { href: linkTo({ key: name }) }, 'Open the key'));
  }
  if (before) {
    actions.append(element('a', { href: valuePath(name, before), download }, 'Download before'));
  }
  if (after) {
    actions.append(element('a', { href: valuePath(name, after), download }, 'Download after'));
  }
  const sizes = [change.old_size, change.size].map(Number).map(size);
  const other = nameOf({ key: change.other_key, key_b64: change.other_key_b64 });
  return [
    ...(other
      ? [hint(`Renamed ${change.kind === 'delete' ? 'to' : 'from'} `, drawName(other), '.')]
      : []),
    change.kind === 'attributes'
      ? hint('The mode, owner, times or TTL changed. The value did not.')
      : change.old_value_purged
        ? hint('The old value was purged.')
        : await drawVersions(name, [before, after]),
    hint(`${sizes.join(' → ')}, transaction ${change.transaction}`),
    actions,
  ];
}

/** @param {Change} change @param {Scope} scope */
function drawChange(change, scope) {
  const what = element(
    'span',
    { className: 'what' },
    element('span', { className: `tag ${change.kind}` }, VERBS[change.kind]),
  );
  if ('prefix' in scope) {
    what.append(' ', drawName(nameOf(change).slice(scope.prefix.length) || scope.prefix));
  }
  return lazyDetails(
    [
      what,
      element('span', { className: 'author' }, authorOf(change)),
      element('time', {}, when(Number(change.changed_at_us) / 1000)),
    ],
    () => drawDetails(change, scope),
  );
}

/** @param {unknown} error @param {Scope} scope */
function explain(error, scope) {
  if (!(error instanceof Failure && error.code === 'ERR_NO_HISTORY')) {
    return `Cannot list the changes: ${reasonOf(error)}.`;
  }
  const state =
    'key' in scope
      ? 'No history is kept for this key, so its changes cannot be undone.'
      : 'No history is kept for this directory as a whole. Its subdirectories may have some.';
  return `${state} An administrator can turn it on with: cairn history keep PREFIX --for 30d`;
}

/** @param {Scope} scope @param {string} page "" for the first */
async function load(scope, page) {
  const signal = startLoading();
  let text = '';
  const { changes, nextPage } = await listChanges(scope, PAGE_CHANGES, page).catch((error) => {
    text = explain(error, scope);
    return { changes: [], nextPage: page };
  });
  if (signal.aborted) return;
  const rows = changes.map((change) => drawChange(change, scope));
  if (!page) at('changes').replaceChildren();
  at('changes').append(...rows);
  if (page) rows[0]?.querySelector('summary')?.focus();
  const isEmpty = !at('changes').childElementCount && !nextPage;
  at('history-text').textContent = text || (isEmpty ? 'No changes are recorded.' : '');
  at('older').hidden = !nextPage;
  at('older').onclick = () => load(scope, nextPage);
}

/** @param {Place} place @param {boolean} isStale whether keys have been written since */
export function showHistory(place, isStale) {
  const scope = scopeOf(place);
  if (JSON.stringify(scope) !== shownScope) {
    shownScope = JSON.stringify(scope);
    at('history-title').textContent = 'key' in scope ? 'History' : 'Recent changes';
    for (const id of ['changes', 'history-text']) at(id).replaceChildren();
    at('older').hidden = true;
  } else if (!isStale) {
    return;
  }
  load(scope, '');
}
