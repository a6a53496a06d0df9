// A lifecycle rule in words, with all of its conditions and actions.

import { all, one } from './xml.js';
import { shown } from './ui.js';
import { count, plural } from './format.js';

const value = (el, path) => one(el, path)?.textContent || '';
const joined = (parts, separator) => parts.filter(Boolean).map((part, i) => [i > 0 && separator, part]);

// size never rounds, because a rule applies from one byte on.
function size(n) {
  const units = [['TB', 1e12], ['TiB', 2 ** 40], ['GB', 1e9], ['GiB', 2 ** 30], ['MB', 1e6], ['MiB', 2 ** 20], ['KB', 1e3], ['KiB', 2 ** 10]];
  const unit = units.find(([, bytes]) => n > 0 && n % bytes === 0);
  return unit ? `${count(n / unit[1])} ${unit[0]}` : plural(n, 'byte');
}

// due says when an action applies. After its date, it also applies to every new object.
function due(action) {
  const date = value(action, 'Date');
  if (date) return `from ${new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeZone: 'UTC' }).format(new Date(date))} (UTC) on`;
  const kept = Number(value(action, 'NewerNoncurrentVersions'));
  const days = Number(value(action, 'Days') || value(action, 'NoncurrentDays') || value(action, 'DaysAfterInitiation'));
  return `after ${plural(days, 'day')}${kept ? ` except the newest ${count(kept)}` : ''}`;
}

// summary describes a rule. minimum is the bucket's x-amz-transition-default-minimum-object-size. s3api/lifecycle has the same exceptions for small and new objects.
export function summary(rule, minimum) {
  const filter = one(rule, 'Filter/And') || one(rule, 'Filter') || rule;
  const [prefix, above, below] = ['Prefix', 'ObjectSizeGreaterThan', 'ObjectSizeLessThan'].map((name) => value(filter, name));
  const conditions = joined([prefix && ['whose names begin with “', shown(prefix), '”'],
    ...all(filter, 'Tag').map((t) => ['with the tag ', shown(`${value(t, 'Key')}=${value(t, 'Value')}`)]),
    above && `larger than ${size(Number(above))}`, below && `smaller than ${size(Number(below))}`], ' and ');
  const move = (verb) => (t) => {
    const to = value(t, 'StorageClass');
    const anySize = above || below || minimum === 'varies_by_storage_class' && ['GLACIER', 'DEEP_ARCHIVE'].includes(to);
    const waits = to.endsWith('_IA') && Number(value(t, 'Days') || value(t, 'NoncurrentDays')) < 30;
    const least = [!anySize && '128 KiB', waits && '30 days old'].filter(Boolean).join(' and ');
    return `${verb} to ${to} ${due(t)}${least && ` if at least ${least}`}`;
  };
  const actions = joined([
    ...all(rule, 'Transition').map(move('move')),
    (one(rule, 'Expiration/Days') || one(rule, 'Expiration/Date')) && `delete ${due(one(rule, 'Expiration'))}`,
    ...all(rule, 'NoncurrentVersionTransition').map(move('move previous versions')),
    ...all(rule, 'NoncurrentVersionExpiration').map((e) => `delete previous versions ${due(e)}`),
    value(rule, 'Expiration/ExpiredObjectDeleteMarker') === 'true' && 'remove delete markers without previous versions',
    ...all(rule, 'AbortIncompleteMultipartUpload').map((a) => `delete incomplete uploads ${due(a)}`),
  ], '; ');
  return [conditions.length ? ['Objects ', conditions] : 'All objects', ': ', actions.length ? actions : 'no action'];
}
