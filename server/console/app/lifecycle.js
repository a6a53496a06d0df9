// Lifecycle rules. The page shows what a rule would do before it is saved.

import { h, fill } from './dom.js';
import { lines, query } from './api.js';
import { all, one, parse, pretty, put } from './xml.js';
import { ask, badge, button, card, dialog, empty, field, oops, remark, say, shown, tick, titled } from './ui.js';
import { bytes, count, plural, when } from './format.js';
import { changeForm, setting } from './changes.js';
import { offer } from './rights.js';

const classes = [['', 'Do not move'], ['STANDARD_IA', 'Standard-IA'], ['ONEZONE_IA', 'One Zone-IA'], ['GLACIER_IR', 'Glacier Instant Retrieval'], ['GLACIER', 'Glacier'], ['DEEP_ARCHIVE', 'Deep Archive'], ['INTELLIGENT_TIERING', 'Intelligent-Tiering']];

export async function lifecycle(bucket) {
  const resource = setting({ bucket }, 'lifecycle', 'LifecycleConfiguration');
  const box = h('div');
  const may = (b) => offer(b, ...resource.needs);
  const draw = async () => {
    const doc = await resource.load();
    const rules = all(doc, 'Rule');
    const edit = (i) => dialog(i < rules.length ? 'Change rule' : 'Create rule', (d) => ruleForm(bucket, resource, doc, i, d, draw), { wide: true });
    fill(box, rules.length === 0 ? empty('history', 'No lifecycle rules', 'Rules delete old objects or move them to a cheaper storage class.', may(button('Create rule', () => edit(0), { kind: 'main', icon: 'plus' })))
      : card('Lifecycle rules', h('ul', { class: 'plain-list' }, rules.map((r, i) => h('li', null, titled([h('strong', null, shown(one(r, 'ID')?.textContent || `Rule ${i + 1}`)), ' ', one(r, 'Status')?.textContent !== 'Enabled' && badge('disabled')], summary(r, resource.loaded.header)),
        h('div', { class: 'row' }, may(button('Change', () => edit(i), { small: true })), may(button('Delete', () => remove(resource, i, draw), { small: true, kind: 'danger' })))))),
      h('div', { class: 'row' }, may(button('Create rule', () => edit(rules.length), { icon: 'plus', small: true })), may(button('Edit as XML', () => dialog('Lifecycle rules in XML', (d) => checkedForm(bucket, 'lifecycle-xml', resource, d, [field('Rules', 'xml', { rows: 18, class: 'code', value: pretty(doc) })], { xml: (_, v) => v.trim() }, draw), { wide: true }), { small: true })))));
  };
  await draw();
  return box;
}

function remove(resource, i, draw) {
  ask('Delete this rule?', 'Objects that the rule has already deleted or moved stay as they are.', 'Delete rule', async () => {
    await resource.change((doc) => all(doc, 'Rule')[i].remove());
    say('Rule deleted');
    await draw().catch(oops);
  });
}

// prefixPath returns the path of a rule's prefix. S3 has three places for it.
const prefixPath = (r) => ['Filter/And/Prefix', 'Filter/Prefix', 'Prefix'].find((p) => one(r, p)) || '';
const valueAt = (r, path) => one(r, path)?.textContent || '';

function setPrefix(r, v) {
  const filter = one(r, 'Filter');
  const at = prefixPath(r);
  const alone = filter && !one(filter, 'And') && [...filter.children].filter((c) => c.localName !== 'Prefix');
  if (at) {
    if (v || at !== 'Filter/And/Prefix') { put(r, at, v); return; }
    put(r, at, null);
    const and = one(filter, 'And');
    if (and?.childElementCount === 1) and.replaceWith(and.firstElementChild);
  } else if (alone?.length) { // S3 combines several conditions in And
    put(r, 'Filter/And/Prefix', v);
    one(filter, 'And').append(...alone);
  } else {
    put(r, one(r, 'Filter/And') ? 'Filter/And/Prefix' : 'Filter/Prefix', v);
  }
}

// shownBy are the parts of a rule that the form shows.
const shownBy = ['ID', 'Status', 'Prefix', 'Filter/Prefix', 'Filter/And/Prefix', 'Expiration/Days', 'Transition/Days', 'Transition/StorageClass', 'NoncurrentVersionExpiration/NoncurrentDays', 'AbortIncompleteMultipartUpload/DaysAfterInitiation'];

function hasMore(r) {
  const count = (path) => all(r, path).length;
  return [...r.querySelectorAll('*')].filter((e) => !e.children.length && e.textContent).length > shownBy.reduce((n, path) => n + Math.min(1, count(path)), 0);
}

function ruleForm(bucket, resource, doc, i, d, done) {
  const r = all(doc, 'Rule')[i] || parse('<Rule><ID>' + newName(doc) + '</ID><Filter><Prefix/></Filter><Status>Enabled</Status></Rule>').documentElement;
  const isNew = !all(doc, 'Rule')[i];
  const rule = (now) => { // in the document that is saved
    if (!all(now, 'Rule')[i]) now.documentElement.append(now.importNode(r, true));
    return all(now, 'Rule')[i];
  };
  const number = (label, name, path, help) => field(label, name, { type: 'number', min: '0', max: '36500', value: valueAt(r, path), help });
  const days = (path, others = []) => (now, v) => {
    const at = rule(now);
    for (const o of v ? others : []) put(at, o, null);
    put(at, path, v || null);
  };
  return checkedForm(bucket, 'lifecycle-rule', resource, d, [
    field('Name', 'id', { value: valueAt(r, 'ID'), required: true, maxlength: '255' }),
    field('Objects whose names begin with', 'prefix', { value: prefixPath(r) && valueAt(r, prefixPath(r)), help: 'Leave it empty for any name.' }),
    number('Delete after days', 'expire', 'Expiration/Days'),
    h('div', { class: 'fields' }, field('Move to storage class', 'class', { value: valueAt(r, 'Transition/StorageClass'), options: classes }), number('After days', 'move', 'Transition/Days')),
    number('Delete previous versions after days', 'old', 'NoncurrentVersionExpiration/NoncurrentDays'),
    number('Delete incomplete uploads after days', 'abort', 'AbortIncompleteMultipartUpload/DaysAfterInitiation'),
    tick('Enable this rule', 'on', { checked: valueAt(r, 'Status') === 'Enabled' }),
    !isNew && hasMore(r) && remark('The saved rule has settings that you can change only as XML. ', summary(r, resource.loaded.header), '.'),
  ], {
    id: (now, v) => put(rule(now), 'ID', v),
    prefix: (now, v) => setPrefix(rule(now), v),
    expire: days('Expiration/Days', ['Expiration/Date', 'Expiration/ExpiredObjectDeleteMarker']),
    class: (now, v, controls) => {
      const at = rule(now);
      if (!v) { one(at, 'Transition')?.remove(); return; }
      if (!one(at, 'Transition')) put(at, 'Transition/Days', controls.move.value || '0');
      put(at, 'Transition/StorageClass', v);
    },
    move: (now, v, controls) => { if (controls.class.value) days('Transition/Days', ['Transition/Date'])(now, v || '0'); else if (v) throw new Error('Select the storage class to which the rule moves objects.'); },
    old: days('NoncurrentVersionExpiration/NoncurrentDays'),
    abort: days('AbortIncompleteMultipartUpload/DaysAfterInitiation'),
    on: (now, v) => put(rule(now), 'Status', v ? 'Enabled' : 'Disabled'),
  }, done, isNew && rule);
}

function newName(doc) {
  const names = all(doc, 'Rule/ID').map((e) => e.textContent);
  for (let n = names.length + 1; ; n++) if (!names.includes('rule-' + n)) return 'rule-' + n;
}

// checkedForm is a form that shows what the rules would do today before they can be saved. add puts a new rule into the document.
function checkedForm(bucket, name, resource, d, fields, set, done, add) {
  const report = h('div', { role: 'status', class: 'simulation' });
  const first = 'Show the effect';
  let seen = null;
  const title = (t) => { f.querySelector('button[type=submit] span').textContent = t; };
  const f = changeForm(name, resource, [fields, report], set, {
    dialog: d, label: first, saved: 'Rules saved', done, isNew: !!add,
    check: async (next) => {
      if (add) add(next.doc);
      const rules = next.body ?? pretty(next.doc);
      if (seen === rules || !rules) return true;
      await simulate(bucket, rules, report);
      seen = rules;
      title('Save');
      return false;
    },
  });
  f.addEventListener('input', () => { seen = null; title(first); });
  return f;
}

async function simulate(bucket, rules, report) {
  fill(report, remark('Scanning the bucket…'));
  let result = null;
  try {
    await lines('POST', 'lifecycle/simulate?' + query({ bucket, at: new Date().toISOString(), examples: 3 }), (l) => {
      if (l.progress) fill(report, remark(`Scanned ${plural(l.progress.rows, 'entry', 'entries')}…`));
      if (l.report) result = l.report;
    }, { body: rules });
    fill(report, result && simulation(result));
  } catch (err) {
    fill(report);
    if (err.status !== 403) throw err;
    fill(report, h('p', { class: 'note' }, 'You don’t have permission to simulate rules. The effect is unknown until the rule runs.'));
  }
}

const effects = { expire: 'deleted', 'expire to marker': 'deleted, with a previous version that you can restore', 'remove noncurrent': 'previous versions deleted', 'remove marker': 'delete markers removed', 'abort upload': 'incomplete uploads deleted', transition: 'moved' };

function simulation(s) {
  const total = s.total || [];
  const effect = (a) => {
    const what = effects[a.action] || a.action;
    return a.class ? `${what} to ${a.class}, ${bytes(a.bytes)}` : `${what}, ${bytes(a.bytes)}`;
  };
  return [h('h3', null, 'If the rules applied today'), total.length === 0 ? h('p', null, 'No object would change.') : h('ul', null, total.map((a) => h('li', null, h('strong', null, count(a.count)), ' ', effect(a)))),
    (s.rules || []).flatMap((r) => r.actions || []).flatMap((a) => a.examples || []).slice(0, 3).map((e) => h('p', { class: 'help' }, shown(e.key), ` · ${bytes(e.size)} · due since ${when(e.due)}`)),
    h('p', { class: 'help' }, `Simulated for ${plural(s.rows, 'entry', 'entries')}. Nothing was changed.`)];
}

// A lifecycle rule in words, with all of its conditions and actions.

const joined = (parts, separator) => parts.filter(Boolean).map((part, i) => [i > 0 && separator, part]);

// size never rounds, because a rule applies from one byte on.
function size(n) {
  const units = [['TB', 1e12], ['TiB', 2 ** 40], ['GB', 1e9], ['GiB', 2 ** 30], ['MB', 1e6], ['MiB', 2 ** 20], ['KB', 1e3], ['KiB', 2 ** 10]];
  const unit = units.find(([, bytes]) => n > 0 && n % bytes === 0);
  return unit ? `${count(n / unit[1])} ${unit[0]}` : plural(n, 'byte');
}

// due says when an action applies. After its date, it also applies to every new object.
function due(action) {
  const date = valueAt(action, 'Date');
  if (date) return `from ${new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeZone: 'UTC' }).format(new Date(date))} (UTC) on`;
  const kept = Number(valueAt(action, 'NewerNoncurrentVersions'));
  const days = Number(valueAt(action, 'Days') || valueAt(action, 'NoncurrentDays') || valueAt(action, 'DaysAfterInitiation'));
  return `after ${plural(days, 'day')}${kept ? ` except the newest ${count(kept)}` : ''}`;
}

// summary describes a rule. minimum is the bucket's default minimum size for transitions. Package lifecycle has the same exceptions.
function summary(rule, minimum) {
  const filter = one(rule, 'Filter/And') || one(rule, 'Filter') || rule;
  const [prefix, above, below] = ['Prefix', 'ObjectSizeGreaterThan', 'ObjectSizeLessThan'].map((name) => valueAt(filter, name));
  const conditions = joined([prefix && ['whose names begin with “', shown(prefix), '”'],
    ...all(filter, 'Tag').map((t) => ['with the tag ', shown(`${valueAt(t, 'Key')}=${valueAt(t, 'Value')}`)]),
    above && `larger than ${size(Number(above))}`, below && `smaller than ${size(Number(below))}`], ' and ');
  const move = (verb) => (t) => {
    const to = valueAt(t, 'StorageClass');
    const anySize = above || below || minimum === 'varies_by_storage_class' && ['GLACIER', 'DEEP_ARCHIVE'].includes(to);
    return `${verb} to ${to} ${due(t)}${anySize ? '' : ' if at least 128 KiB'}`;
  };
  const actions = joined([
    ...all(rule, 'Transition').map(move('move')),
    (one(rule, 'Expiration/Days') || one(rule, 'Expiration/Date')) && `delete ${due(one(rule, 'Expiration'))}`,
    ...all(rule, 'NoncurrentVersionTransition').map(move('move previous versions')),
    ...all(rule, 'NoncurrentVersionExpiration').map((e) => `delete previous versions ${due(e)}`),
    valueAt(rule, 'Expiration/ExpiredObjectDeleteMarker') === 'true' && 'remove delete markers without previous versions',
    ...all(rule, 'AbortIncompleteMultipartUpload').map((a) => `delete incomplete uploads ${due(a)}`),
  ], '; ');
  return [conditions.length ? ['Objects ', conditions] : 'All objects', ': ', actions.length ? actions : 'no action'];
}
