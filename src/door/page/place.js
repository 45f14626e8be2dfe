// Keeps what the page shows in the URL's fragment, so that links and the back button work:
//
//   #config/                  a directory
//   #config/app.conf          a key, beside its directory
//   #config/?key              a key that ends in a slash
//   #config/?filter=app&deep  a filtered listing; also by=, after=, and in= if a key is open
//   #?cluster                 the cluster
import { directoryOf, nameOfLink } from './bytes.js';

/** @returns {Place} */
export function currentPlace() {
  const [path, ...rest] = location.hash.slice(1).split('?');
  const query = new URLSearchParams(rest.join('?'));
  const name = nameOfLink(path);
  const key = name !== directoryOf(name) || (name && query.has('key')) ? name : null;
  return {
    isCluster: query.has('cluster'),
    directory: directoryOf(nameOfLink(query.get('in') ?? name)),
    key,
    filter: query.get('filter') ?? '',
    by: query.get('by') ?? 'contains',
    isDeep: query.has('deep'),
    after: nameOfLink(query.get('after') ?? ''),
  };
}

/** @param {Partial<Place>} place */
export function linkTo({ isCluster, key, directory, filter, by, isDeep, after }) {
  const name = key ?? directory ?? '';
  const query = [
    key?.endsWith('/') && 'key',
    directory !== undefined &&
      directory !== directoryOf(name) &&
      `in=${encodeURIComponent(directory)}`,
    filter && `filter=${encodeURIComponent(filter)}`,
    by && by !== 'contains' && `by=${encodeURIComponent(by)}`,
    isDeep && 'deep',
    after && `after=${encodeURIComponent(after)}`,
    isCluster && 'cluster',
  ]
    .filter(Boolean)
    .join('&');
  return `#${name}${query && '?'}${query}`;
}

/**
 * Returns a link to the current place with some changes.
 * @param {Partial<Place>} changes
 */
export const linkWith = (changes) => linkTo({ ...currentPlace(), ...changes });

/** @param {Place} place @returns {Scope} */
export const scopeOf = ({ key, directory }) => (key === null ? { prefix: directory } : { key });
