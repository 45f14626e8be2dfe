// The dialogs that delete a key or a directory. They delete only the versions that they have shown.
import { Failure, listChanges, membersOf, post, reasonOf, remove } from './api.js';
import { base64Of, label, nameOf } from './bytes.js';
import { Dialog, announceWrite, at, drawName, element, hint } from './dom.js';
import { counted, size } from './format.js';
import { notifyWrite } from './undo.js';

const KEYS_MAX = 5000; // a transaction has 10,000 items, and each key takes two
const KEYS_SHOWN = 10;

/**
 * Says whether a deletion can be undone.
 * @param {Scope} scope
 */
async function describeHistory(scope) {
  try {
    await listChanges(scope, 1);
    return hint(
      'key' in scope
        ? 'You can undo this, because history is kept for the key.'
        : 'You can undo this for the keys that a history rule covers and does not exclude.',
    );
  } catch (error) {
    return element(
      'p',
      { className: 'warning' },
      error instanceof Failure && error.code === 'ERR_NO_HISTORY'
        ? 'No history is kept here, so this cannot be undone.'
        : `It is not known whether this can be undone: ${reasonOf(error)}.`,
    );
  }
}

/** @param {Dialog} dialog @param {Name} name @param {Scope} scope */
function finish(dialog, name, scope) {
  dialog.close();
  notifyWrite(['Deleted ', drawName(name), '.'], scope, null);
  at('notice').focus();
}

/** @param {Stored} stored */
export async function openDeleteKey(stored) {
  const dialog = new Dialog(['Delete ', drawName(stored.name), '?'], 'Delete', true);
  const scope = { key: stored.name };
  dialog.body.append(element('p', {}, `Version ${stored.version} has ${size(stored.size)}.`));
  dialog.body.append(await describeHistory(scope));
  dialog.offer('Cannot delete the key', async () => {
    if (await remove(stored).finally(announceWrite)) finish(dialog, stored.name, scope);
    else {
      dialog.fail(
        'Nothing was deleted: the key has changed since you opened it. Look at it again.',
      );
    }
  });
}

/**
 * Returns the keys below a directory, up to more than KEYS_MAX.
 * @param {Name} prefix
 */
async function listRecords(prefix) {
  /** @type {KeyRecord[]} */
  const records = [];
  for (let hasMore = true; hasMore && records.length <= KEYS_MAX; ) {
    const page = await post('/v1/list', {
      ...membersOf({ prefix }),
      start_after_b64: base64Of(nameOf(records.at(-1) ?? {})),
      meta_only: true,
    });
    records.push(...page.records);
    hasMore = page.more;
  }
  return records;
}

/**
 * Deletes all keys in one transaction, which one undo takes back.
 * @param {Name} prefix
 */
export async function openDeleteDirectory(prefix) {
  const dialog = new Dialog(['Delete everything in ', drawName(prefix), '?'], 'Delete', true);
  dialog.body.append(hint('Counting the keys…'));
  let records;
  try {
    records = await listRecords(prefix);
  } catch (error) {
    dialog.body.replaceChildren();
    dialog.fail(`Cannot list the keys: ${reasonOf(error)}.`);
    return;
  }
  if (records.length === 0 || records.length > KEYS_MAX) {
    dialog.body.replaceChildren(
      element(
        'p',
        {},
        records.length === 0
          ? 'There are no keys here.'
          : `The page deletes at most ${counted(KEYS_MAX, 'key')} at once. This directory has ` +
              'more. Use the command: cairn del --prefix',
      ),
    );
    return;
  }
  const shown = records.slice(0, KEYS_SHOWN).map((one) => element('li', {}, drawName(nameOf(one))));
  dialog.body.replaceChildren(
    element(
      'p',
      {},
      `This deletes ${counted(records.length, 'key')}, including those in ` +
        'subdirectories and those that a filter hides:',
    ),
    element('ul', {}, ...shown, ...(records.length > KEYS_SHOWN ? [element('li', {}, '…')] : [])),
    await describeHistory({ prefix }),
  );
  const names = records.map(nameOf);
  const transaction = {
    conditions: records.map(({ version }, i) => ({ key_b64: base64Of(names[i]), version })),
    writes: names.map((name) => ({ key_b64: base64Of(name), delete: true })),
  };
  dialog.offer('Cannot delete the keys', async () => {
    const result = await post('/v1/txn', transaction, true).finally(announceWrite);
    if (result.committed) finish(dialog, prefix, { prefix });
    else {
      dialog.fail(
        `Nothing was deleted: ${label(names[result.failed_condition] ?? prefix)} has just changed.`,
      );
    }
  });
}
