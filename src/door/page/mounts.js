// The view of the mounts: their last reports, and what to do about each trouble. /v1/mounts lists
// those that need attention first. Hosts and paths are what a client has claimed.
import { nameOfText } from './bytes.js';
import { at, drawList, drawName, element, redraw, setText } from './dom.js';
import { counted, duration } from './format.js';
import { poller } from './poll.js';

const POLL_MS = 3000;
const MOUNTS_DRAWN = 500;

const poll = poller(POLL_MS, draw, (reason) => drawUnknown([`Cannot list the mounts: ${reason}.`]));

/** @param {string} text */
const drawText = (text) => drawName(nameOfText(text));

/** @param {MountReport} mount */
const needsAttention = (mount) =>
  mount.state !== 'mounted' ||
  mount.stopped ||
  mount.fenced_holders > 0 ||
  mount.unstored_files + mount.rescued_files + mount.lost_files > 0;

/** @param {MountReport} mount */
function drawTroubles(mount) {
  const list = element('ul', { className: 'warning' });
  /** @param {string} trouble @param {(Node | string)[]} remedy */
  const add = (trouble, ...remedy) =>
    list.append(element('li', {}, element('b', {}, trouble), ' ', ...remedy));
  const unstored = counted(mount.unstored_files, 'file');
  if (mount.unstored_files > 0 && mount.state === 'unmounted') {
    add(`Changes to ${unstored} are lost.`, 'Look for “changes lost” in the mount’s log.');
  } else if (mount.unstored_files > 0) {
    add(
      `${unstored} not stored, for up to ${duration(mount.unstored_age_ms)}.`,
      'The changes exist only on that host, so do not restart it. The mount’s log has the ' +
        'cause, such as a quota or a full disk.',
    );
  }
  if (mount.stopped) {
    add(
      'A crash has stopped the mount.',
      'Read its log, and run ',
      element('code', {}, 'cairn mount --accept-losses MOUNTPOINT'),
      ' on that host.',
    );
  }
  if (mount.fenced_holders > 0) {
    add(
      `The former holders of ${counted(mount.fenced_holders, 'lock')} can change nothing.`,
      'Look for “has lost a lock” in the mount’s log, and restart those programs.',
    );
  }
  if (mount.lost_files > 0) {
    add(
      `A crash has lost changes to ${counted(mount.lost_files, 'file')}.`,
      'Look for “changes lost” in the mount’s log.',
    );
  }
  if (mount.rescued_files > 0) {
    add(
      `${counted(mount.rescued_files, 'rescued file')}.`,
      'Put back what you need from ',
      element('code', {}, drawText(mount.rescue_directory)),
      ' on that host, and then empty that directory.',
    );
  }
  if (mount.state !== 'mounted') {
    const isSilent = mount.state === 'silent';
    add(
      isSilent ? 'The reports have stopped.' : 'The mount has ended.',
      isSilent ? 'Check that host. If the process is gone, mount again' : 'Mount again',
      ', or clear this entry with ',
      element('code', {}, `cairn clients --mounts --forget ${mount.id}`),
    );
  }
  return list;
}

/** @param {MountReport} mount */
function drawMount(mount) {
  const user = mount.user ? [' ', element('span', { className: 'tag' }, mount.user)] : [];
  const host = element('b', {}, mount.host ? drawText(mount.host) : '(unnamed)');
  const colour = mount.state !== 'mounted' ? 'down' : needsAttention(mount) ? 'degraded' : 'ok';
  return element(
    'li',
    { className: 'card' },
    element(
      'div',
      { className: 'bar' },
      element('span', {}, host, ' ', drawText(mount.mount_point), ...user),
      element(
        'span',
        { className: 'soft' },
        element('span', { className: colour }, mount.state),
        `, reported ${duration(mount.report_age_ms)} ago`,
      ),
    ),
    ...(needsAttention(mount) ? [drawTroubles(mount)] : []),
  );
}

/** @param {MountReport[]} mounts */
function summarize(mounts) {
  if (mounts.length === 0) return 'No mount has reported.';
  const count = mounts.filter(needsAttention).length;
  return (
    `${counted(mounts.length, 'mount')}; ${count ? count.toLocaleString() : 'none'} ` +
    `${count > 1 ? 'need' : 'needs'} attention.`
  );
}

/** @param {string[]} warnings */
function drawUnknown(warnings, text = 'The mounts are not known.') {
  drawList('mounts-warnings', warnings);
  setText('mounts-text', text);
  at('mount-list').replaceChildren();
}

/** @param {MountList} list */
function draw({ mounts, unanswered, answered, truncated }) {
  const warnings = unanswered.map(({ node, reason }) => `${node} cannot list mounts: ${reason}.`);
  if (answered === 0) {
    drawUnknown(warnings);
    return;
  }
  if (truncated) warnings.push('The nodes have too many mounts to list them all.');
  if (mounts.length > MOUNTS_DRAWN) {
    warnings.push(`The first ${MOUNTS_DRAWN} are shown; \`cairn clients --mounts\` has the rest.`);
  }
  drawList('mounts-warnings', warnings);
  setText('mounts-text', summarize(mounts));
  redraw(at('mount-list'), mounts.slice(0, MOUNTS_DRAWN).map(drawMount));
}

/** Starts polling if the place is this view, and stops otherwise. */
export function showMounts(/** @type {Place} */ { view }) {
  drawUnknown([], 'Loading…');
  poll(view === 'mounts' ? '/v1/mounts' : null);
}
