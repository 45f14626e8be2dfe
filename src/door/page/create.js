// The dialogs that add keys: by name, and from files.
import { read, reasonOf, write } from './api.js';
import { bytesOf, directoryOf, isInternal, label, nameOfText } from './bytes.js';
import { Dialog, announceWrite, drawName, element, hint, notify } from './dom.js';
import { counted, size } from './format.js';
import { linkTo } from './place.js';

const KEY_BYTES_MAX = 511;

/**
 * Throws if the page must not write this key.
 * @param {Name} name
 */
function checkName(name) {
  const bytes = bytesOf(name).length;
  if (bytes > KEY_BYTES_MAX) {
    throw new Error(`the key has ${bytes} bytes; the limit is ${KEY_BYTES_MAX}`);
  }
  if (isInternal(name)) throw new Error('keys that begin with .cairn- are internal');
}

/**
 * Asks for a name and opens it. The editor then creates the key.
 * @param {Name} directory
 */
export function openNewKey(directory) {
  const dialog = new Dialog(
    directory ? ['New key in ', drawName(directory)] : ['New key'],
    'Continue',
  );
  const input = element('input', {
    required: true,
    spellcheck: false,
    autocapitalize: 'off',
    autocomplete: 'off',
  });
  dialog.body.append(
    element('label', { className: 'field' }, 'Name', input),
    hint('A slash in the name makes a subdirectory.'),
  );
  input.focus();
  dialog.offer('Cannot use this name', async () => {
    const name = directory + nameOfText(input.value);
    checkName(name);
    dialog.close();
    location.hash = linkTo(name === directoryOf(name) ? { directory: name } : { key: name });
  });
}

/** @typedef {{file: File, base: Stored, state: HTMLElement}} Upload */

/** @param {Upload} upload @param {AbortSignal} signal */
async function send({ file, base, state }, signal) {
  const progress = element('progress', { max: file.size || 1, value: 0 });
  state.replaceChildren(progress);
  try {
    const version = await write(base, file, {
      signal,
      onProgress: (bytes) => (progress.value = bytes),
    });
    if (!version) throw new Error('the key has changed, so it was not replaced. Look at it again');
    state.replaceChildren('stored');
  } catch (error) {
    state.replaceChildren('failed');
    const reason = signal.aborted
      ? 'cancelled; the key has its old value or the whole file'
      : reasonOf(error);
    throw new Error(`${label(base.name)}: ${reason}`);
  }
}

/**
 * Shows which keys the files would create or replace, and then stores them one after another.
 * @param {File[]} files
 * @param {Name | Stored} target a directory, or the version that the user has seen and replaces
 */
export async function openUpload(files, target) {
  const dialog = new Dialog([`Upload ${counted(files.length, 'file')}`], 'Upload');
  const table = element('table', { className: 'uploads' });
  dialog.body.append(table);
  /** @type {Upload[]} */
  const waiting = [];
  for (const file of files) {
    const name = typeof target === 'string' ? target + nameOfText(file.name) : target.name;
    try {
      checkName(name);
      await file
        .slice(0, 1)
        .arrayBuffer()
        .catch(() => {
          throw new Error('it is a directory, or cannot be read');
        });
      const base = typeof target === 'string' ? await read(name, { bytesMax: 1 }) : target;
      const state = element(
        'td',
        base.version ? { className: 'degraded' } : {},
        base.version ? `replaces ${size(base.size)}` : 'new',
      );
      table.append(
        element(
          'tr',
          {},
          element('td', {}, drawName(name)),
          element('td', { className: 'number' }, size(file.size)),
          state,
        ),
      );
      waiting.push({ file, base, state });
    } catch (error) {
      dialog.fail(`Cannot upload ${label(name)}: ${reasonOf(error)}.`);
      return;
    }
    if (dialog.closed.aborted) return;
  }
  if (waiting.some(({ base }) => base.version)) dialog.action.textContent = 'Upload and replace';
  dialog.offer('Cannot upload', async () => {
    try {
      for (; waiting.length > 0 && !dialog.closed.aborted; waiting.shift()) {
        await send(waiting[0], dialog.closed);
      }
    } finally {
      announceWrite();
    }
    dialog.close();
    notify(`Uploaded ${counted(files.length - waiting.length, 'file')}.`);
  });
}
