// The open key: its value and attributes, editing, saving, and conflicts.
//
// Only a value that is whole and is UTF-8 text can be edited, so saving never stores a cut or
// re-encoded one. lines.js restores the line ends and the byte order mark, which a text area drops.
// Unsaved text stays in `drafts` while the user looks at other keys.
import { TEXT_BYTES_MAX, read, readRecord, reasonOf, valuePath, write } from './api.js';
import { directoryOf, isInternal, label, textOf, utf8 } from './bytes.js';
import { drawTexts, drawValues } from './difference.js';
import { announceWrite, at, drawName, element, latestOnly, notify, typed } from './dom.js';
import { counted, hexDump, size, when } from './format.js';
import { fromEditor, merge, toEditor } from './lines.js';
import { linkTo, linkWith } from './place.js';
import { notifyWrite } from './undo.js';

const PREVIEW_TEXT_BYTES = 64 * 1024;
const PREVIEW_BINARY_BYTES = 4096;
const SAVE_ATTEMPTS = 4;

/** @type {Record<number, string>} by the type bits of a mode */
const FILE_TYPES = {
  0o01: 'FIFO',
  0o02: 'character device',
  0o06: 'block device',
  0o12: 'symbolic link',
  0o14: 'socket',
};

/**
 * @typedef {object} Draft
 * @property {Stored} base the version that saving replaces
 * @property {string} original the text that was put into the editor: base's, or a merged one
 * @property {string} typed what the editor holds
 * @property {Stored | null} theirs the newer version that saving has met
 * @property {boolean} isSaving
 */

const textArea = typed('editor', HTMLTextAreaElement);
const startLoading = latestOnly();

/** @type {Map<Name, Draft>} those with unsaved changes */
const drafts = new Map();
/** @type {Draft | null} */
let open = null;
/** @type {Name | null} */
let openName = null;

/** @param {Stored} base @returns {Draft} */
function draftOf(base, original = base.text ?? '') {
  return { base, original, typed: toEditor(original), theirs: null, isSaving: false };
}

/** @param {Draft} draft */
const isEdited = ({ base, original, typed: text, theirs }) =>
  theirs !== null || original !== (base.text ?? '') || text !== toEditor(original);

/**
 * A new mode or TTL changes the version too. That is no conflict, because saving keeps them.
 * @param {Stored} a @param {Stored} b
 */
const isSameValue = (a, b) =>
  Boolean(a.version && b.version) && a.text !== null && a.text === b.text;

/** Returns the version that the user sees, if the key exists. */
export const openVersion = () => (open?.base.version ? open.base : null);

/** @param {string} text */
function isJson(text) {
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
}

/**
 * Records whether a draft has changes, and shows which keys have some.
 * @param {Draft} draft
 */
function track(draft) {
  if (isEdited(draft)) drafts.set(draft.base.name, draft);
  else drafts.delete(draft.base.name);
  const others = [...drafts.keys()].filter((name) => name !== openName);
  at('drafts').hidden = !others.length;
  at('drafts').replaceChildren(
    'Not saved yet:',
    ...others.map((key) => element('a', { href: linkTo({ key }) }, drawName(key))),
  );
  if (draft !== open) return;
  const isChanged = drafts.has(draft.base.name);
  const breaksJson = isChanged && isJson(toEditor(draft.original)) && !isJson(draft.typed);
  at('save').className = isChanged || draft.base.version === null ? 'primary' : '';
  at('revert').hidden = !isChanged;
  at('edit-state').textContent = draft.isSaving
    ? 'Saving…'
    : breaksJson
      ? 'Not saved. This is no longer valid JSON.'
      : isChanged
        ? 'Not saved'
        : '';
}

/** @param {string[]} facts */
const drawFacts = (facts) => facts.map((fact) => element('li', {}, fact));

/** @param {Stored} stored */
function factsOf({ version, size: bytes, modifiedMs, text }) {
  if (version === null) return ['This key does not exist'];
  return [
    size(bytes),
    `version ${version}`,
    `modified ${when(modifiedMs)}`,
    ...(text?.includes('\r\n') ? ['CRLF'] : []),
    ...(text?.startsWith('\ufeff') ? ['byte order mark'] : []),
  ];
}

/** @param {KeyRecord | null} record */
function attributeFactsOf(record) {
  const { mode, uid, gid, expires_at_us: expiresUs } = record?.attributes ?? {};
  return [
    FILE_TYPES[(mode ?? 0) >> 12],
    mode === undefined ? '' : `mode ${(mode & 0o7777).toString(8).padStart(4, '0')}`,
    (uid ?? gid) === undefined ? '' : `owner ${uid ?? '-'}:${gid ?? '-'}`,
    expiresUs ? `expires ${when(Number(expiresUs) / 1000)}` : '',
  ].filter(Boolean);
}

/**
 * Shows the beginning of a value that cannot be edited.
 * @param {Stored} stored
 */
function drawPreview({ bytes, size: total }) {
  const text = total > TEXT_BYTES_MAX ? textOf(bytes.subarray(0, PREVIEW_TEXT_BYTES), true) : null;
  const shown = text === null ? PREVIEW_BINARY_BYTES : PREVIEW_TEXT_BYTES;
  at('preview-text').textContent = text ?? hexDump(bytes.subarray(0, shown));
  at('preview-note').textContent =
    (text === null
      ? 'The value is not UTF-8 text'
      : `The value is larger than ${size(TEXT_BYTES_MAX)}`) +
    ', so it cannot be edited here.' +
    (total > shown ? ` These are the first ${size(shown)} of ${counted(total, 'byte')}.` : '');
}

/** @param {Draft} draft */
function draw(draft) {
  const { base } = draft;
  const isEditable = base.text !== null || isEdited(draft);
  open = draft;
  at('facts').replaceChildren(...drawFacts(factsOf(base)));
  at('editing').hidden = !isEditable;
  at('preview').hidden = isEditable;
  if (!isEditable) drawPreview(base);
  if (textArea.value !== draft.typed) textArea.value = draft.typed; // assigning moves the caret
  at('save').textContent = base.version === null ? 'Create' : 'Save';
  at('key-actions').hidden = base.version === null;
  Object.assign(typed('download', HTMLAnchorElement), {
    href: valuePath(base.name),
    download: label(base.name.slice(directoryOf(base.name).length)) || 'value',
  });
  drawConflict(draft);
  track(draft);
}

/** @param {Name} name */
async function load(name) {
  const signal = startLoading();
  try {
    if (isInternal(name)) throw new Error('keys that begin with .cairn- are internal');
    const stored = await read(name);
    if (signal.aborted || (open?.isSaving && open.base.name === name)) return;
    const draft = drafts.get(name) ?? draftOf(stored);
    if (isSameValue(draft.base, stored)) draft.base = stored;
    else if (draft.base.version !== stored.version) draft.theirs = draft.theirs ?? stored;
    const isNewKey = !open && stored.version === null;
    draw(draft);
    if (isNewKey && document.activeElement === at('key-title')) textArea.focus();
    // The attributes need a snapshot of the whole cluster. The value is useful without them.
    const record = stored.version ? await readRecord(name).catch(() => null) : null;
    if (!signal.aborted) at('attributes').replaceChildren(...drawFacts(attributeFactsOf(record)));
  } catch (error) {
    if (!signal.aborted) at('key-error').textContent = `Cannot read the key: ${reasonOf(error)}.`;
  }
}

/** @param {Place} place @param {boolean} isStale whether keys have been written since */
export function showKey({ key }, isStale) {
  typed('close-key', HTMLAnchorElement).href = linkWith({ key: null });
  if (key === openName && !isStale) return;
  if (key !== openName) {
    const left = open;
    open = null;
    openName = key;
    if (left) track(left);
    for (const id of ['editing', 'preview', 'conflict', 'key-actions']) at(id).hidden = true;
    for (const id of ['facts', 'attributes']) at(id).replaceChildren();
    at('key').hidden = key === null;
    at('key-title').replaceChildren(drawName(key ?? ''));
    at('key-title').focus();
    const draft = drafts.get(key ?? '');
    if (draft) draw(draft); // also if the node cannot be reached
  }
  at('key-error').textContent = '';
  if (key === null) startLoading();
  else load(key);
}

// --- Saving

/**
 * Stores the text unless somebody has changed the value. Returns the key as it is afterwards.
 * @param {Stored} base @param {string} text
 * @returns {Promise<{stored: Stored, isSaved: boolean}>}
 */
async function store(base, text) {
  const bytes = utf8(text);
  for (let attempt = 1; ; attempt++) {
    const version = await write(base, new Blob([bytes]));
    if (version) {
      const stored = { ...base, version, bytes, text, size: bytes.length, modifiedMs: Date.now() };
      return { stored, isSaved: true };
    }
    const stored = await read(base.name);
    // An earlier attempt, whose response was lost, may have stored this text.
    if (stored.version && stored.text === text) return { stored, isSaved: true };
    if (!isSameValue(base, stored) || attempt === SAVE_ATTEMPTS) return { stored, isSaved: false };
    base = stored;
  }
}

/** @param {Draft} draft @param {Stored} base the version to replace */
async function save(draft, base = draft.base) {
  if (draft.isSaving) return;
  if (!isEdited(draft) && base.version !== null) {
    notify('There are no changes to save.');
    return;
  }
  const text = fromEditor(draft.original, draft.typed);
  at('key-error').textContent = '';
  const sent = draft.typed;
  notify();
  draft.isSaving = true;
  track(draft);
  try {
    const { stored, isSaved } = await store(base, text);
    // The user may have typed on meanwhile. Otherwise the editor shows what was stored, which can
    // differ: a CR and an LF that have come together are one line end.
    if (isSaved && draft.typed === sent) draft.typed = toEditor(text);
    Object.assign(
      draft,
      isSaved ? { base: stored, original: text, theirs: null } : { theirs: stored },
    );
    if (isSaved) {
      notifyWrite(['Saved ', drawName(base.name), '.'], { key: base.name }, stored.version);
    } else if (draft !== open) {
      notify(drawName(base.name), ' was not saved: somebody has changed it.');
    }
  } catch (error) {
    const message = `Cannot save ${label(base.name)}: ${reasonOf(error)}. Your text is kept.`;
    if (draft === open) at('key-error').textContent = message;
    else notify(message);
    return;
  } finally {
    draft.isSaving = false;
    track(draft);
  }
  if (draft === open) {
    const isFocusLost = at('conflict').contains(document.activeElement);
    draw(draft);
    if (draft.theirs) at('conflict-title').focus();
    else if (isFocusLost) textArea.focus();
  }
  announceWrite();
}

export function saveOpenKey() {
  if (open && !at('editing').hidden) save(open);
}

/**
 * Replaces the open draft, and gives the editor the focus.
 * @param {Draft} draft
 */
function continueWith(draft) {
  if (open?.isSaving) return;
  draw(draft);
  (at('editing').hidden ? at('key-title') : textArea).focus();
  load(draft.base.name);
}

// --- Conflicts

/** @param {Draft} draft */
function drawConflict(draft) {
  const { base, theirs } = draft;
  at('conflict').hidden = !theirs;
  if (!theirs) return;
  const mine = fromEditor(draft.original, draft.typed);
  const verb = theirs.version === null ? 'deleted' : base.version === null ? 'created' : 'changed';
  const merged =
    verb === 'changed' && theirs.text !== null ? merge(base.text ?? '', mine, theirs.text) : null;
  at('conflict-title').textContent = `Not saved: this key was ${verb} while you were editing it`;
  at('conflict-theirs').replaceChildren(drawValues(base, theirs));
  at('conflict-mine').replaceChildren(drawTexts(base.text ?? '', mine));
  at('conflict-advice').textContent =
    merged !== null
      ? 'Merging puts both changes into the editor, for you to check and save.'
      : verb === 'deleted'
        ? 'Creating it again does not restore its mode, owner or TTL.'
        : 'The changes cannot be merged. You can add theirs to your text, and then overwrite.';
  at('merge').hidden = merged === null;
  at('merge').onclick = () => continueWith(draftOf(theirs, merged ?? mine));
  at('overwrite').textContent = verb === 'deleted' ? 'Create it again' : 'Overwrite theirs';
  at('overwrite').onclick = () => save(draft, theirs);
  at('discard').onclick = () => continueWith(draftOf(theirs));
}

textArea.addEventListener('input', () => {
  if (!open) return;
  open.typed = textArea.value;
  drawConflict(open);
  track(open);
});
at('save').addEventListener('click', saveOpenKey);
at('revert').addEventListener(
  'click',
  () => open && continueWith(draftOf(open.theirs ?? open.base)),
);
addEventListener('beforeunload', (event) => drafts.size > 0 && event.preventDefault());
