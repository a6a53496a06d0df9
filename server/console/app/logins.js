// Company logins: the LDAP directory, and which groups of identity providers and directories get which IAM groups.

import { h, fill } from './dom.js';
import { admin, iam, query } from './api.js';
import { all } from './xml.js';
import { ask, badge, button, card, dialog, factList, field, form, oops, remark, say, shown, table, tick } from './ui.js';
import { can, offer } from './rights.js';
import { Resource } from './changes.js';
import { plural } from './format.js';

const change = 'cairn:ChangeGroupMappings';

export async function page() {
  return h('div', { class: 'page' }, h('div', { class: 'head' }, h('h1', null, 'Company logins')), await mappings(), await directory());
}

async function mappings() {
  const box = h('div');
  const draw = async () => {
    const list = (await admin('GET', 'mappings')).mappings;
    fill(box, list.length === 0 ? h('p', null, 'No group mappings yet.')
      : table('Group mappings', ['External group', 'Provider', 'IAM group', 'Role', h('span', { class: 'off-screen' }, 'Actions')],
        list.map((m) => [shown(nameOf(m)), shown(m.provider), [shown(m.group), m.account !== 'root' && [' ', badge(m.account)]],
          shown(m.role || ''), offer(button('Remove', () => remove(m, draw), { small: true }), change)])));
  };
  await draw();
  return card('Group mappings',
    remark('Members of an external group get the policies of an IAM group. Groups without a mapping grant nothing.'),
    box, h('div', { class: 'row' }, offer(button('Add mapping', () => add(draw), { kind: 'main', icon: 'plus' }), change)));
}

const nameOf = (m) => (m.external_name || m.external) + (m.missing ? ' (not found)' : '');

const remove = (m, draw) => ask(`Remove the mapping of ${nameOf(m)}?`,
  `Its members immediately lose the policies of ${m.group}, and so do their sessions and share links.`, 'Remove mapping', async () => {
    await admin('DELETE', 'mappings?' + query({ id: m.id }));
    say('Mapping removed');
    await draw();
  });

// suggested returns a text field that suggests the results of an IAM listing, if the user may see them.
function suggested(label, name, action, path, options, values = (found) => found) {
  const list = h('datalist', { id: 'known-' + name });
  can('iam:' + action).then(async (yes) => {
    const found = yes ? all(await iam(action), `${action}Result/${path}`).map((el) => el.textContent) : [];
    fill(list, values(found).map((value) => h('option', { value })));
  }).catch(() => {}); // the field works without suggestions
  return [field(label, name, { list: list.id, autocapitalize: 'none', spellcheck: 'false', ...options }), list];
}

function add(draw) {
  dialog('Add a group mapping', (d) => form([
    suggested('Provider', 'provider', 'ListOpenIDConnectProviders', 'OpenIDConnectProviderList/member/Arn',
      { required: true, help: 'The URL or name of a registered identity provider, or ldap for the directory.' },
      (arns) => [...arns.map((arn) => arn.replace(/^.*?:oidc-provider\//, '')), 'ldap']),
    field('External group', 'external', { required: true, autocapitalize: 'none', spellcheck: 'false',
      help: 'Exactly as in the provider’s tokens. For ldap, its name or DN.' }),
    suggested('IAM group', 'group', 'ListGroups', 'Groups/member/GroupName', { required: true }),
    suggested('Role', 'role', 'ListRoles', 'Roles/member/RoleName', { help: 'The role of the sign-in button. Leave it empty for ldap.' }),
    field('Account', 'account', { value: 'root', required: true, autocapitalize: 'none' }),
  ], 'Add mapping', async (v) => {
    await admin('POST', 'mappings?' + query(Object.fromEntries(Object.entries(v).map(([name, value]) => [name, value.trim()]))));
    say(v.role ? 'Mapping added. It applies at the next sign-in.' : 'Mapping added');
    await draw();
  }, { dialog: d }));
}

// The LDAP directory: its settings, and their test.

const configuration = () => new Resource(async () => {
  const doc = await admin('GET', 'ldap');
  return { source: JSON.stringify(doc), doc };
}, async ({ body }) => {
  const failed = (await admin('PUT', 'ldap', body)).steps.find((step) => step.failed);
  if (failed) throw new Error(`The step “${failed.name}” has failed: ${failed.detail}. ${failed.advice}.`);
});

async function directory() {
  if (!await can('cairn:GetDirectory')) return null;
  const box = h('div');
  const action = (label, work, options) => offer(button(label, work, options), 'cairn:ChangeDirectory');
  const draw = async () => {
    const resource = configuration();
    const s = await resource.load();
    if (!s.urls) {
      fill(box, remark('Connect a directory, so that the members of mapped groups can sign in with their passwords.'),
        h('div', { class: 'row' }, action('Connect directory', () => edit(resource, s, draw))));
      return;
    }
    const facts = [['Servers', s.urls.join(' ')], ['Service account', s.bind_dn], ['User base', s.user_base], ['Group base', s.group_base],
      ['User filter', s.user_filter], ['Name attribute', s.name_attribute]];
    fill(box, factList(facts.map(([name, value]) => [name, shown(value)])),
      h('div', { class: 'row' }, action('Test directory', test), action('Check users now', sync),
        action('Edit settings', () => edit(resource, s, draw)), action('Disconnect', () => disconnect(draw))));
  };
  await draw();
  return card('LDAP and Active Directory', box);
}

const text = (label, name, options) => field(label, name, { autocapitalize: 'none', spellcheck: 'false', ...options });
const password = (options) => field('Password', 'password', { type: 'password', autocomplete: 'new-password', ...options });

function edit(resource, s, draw) {
  const setting = (label, name, options) => text(label, name, { value: s[name] || '', ...options });
  dialog('Directory settings', (d) => form([
    text('Servers', 'urls', { value: (s.urls || []).join(' '), required: true,
      help: 'ldaps://HOST, or ldap://HOST for StartTLS. Separate several servers with spaces.' }),
    setting('Certificate authority', 'ca', { rows: 3, help: 'In PEM format. Leave it empty if the system trusts the server.' }),
    setting('Service account', 'bind_dn', { required: true, help: 'The DN of an account that can read users and groups.' }),
    password({ required: true }),
    setting('User base', 'user_base', { required: true, help: 'For example, dc=example,dc=org.' }),
    setting('Group base', 'group_base', { help: 'Default: the user base.' }),
    setting('User filter', 'user_filter', { help: 'Default: the previous filter, or all persons.' }),
    setting('Name attribute', 'name_attribute', { help: 'Default: uid, or sAMAccountName for Active Directory.' }),
    field('Wrong passwords before a pause', 'max_failures', { type: 'number', min: '1', value: s.max_failures || 4 }),
    field('Pause in minutes', 'pause_minutes', { type: 'number', min: '1', value: s.pause_minutes || 30 }),
    tick('Save even if users lose access', 'force'),
  ], 'Test and save', async (v) => {
    const spec = { ...v, urls: v.urls.trim().split(/\s+/), max_failures: +v.max_failures, pause_minutes: +v.pause_minutes,
      force: !!v.force };
    await resource.change(() => JSON.stringify(spec));
    say('Settings saved');
    await draw();
  }, { dialog: d }));
}

function test() {
  const result = h('div', { role: 'status' });
  dialog('Test the directory', (d) => form([
    text('User', 'user', { help: 'Optional. The test also finds this user and its groups.' }), password({ help: 'Optional.' }), result,
  ], 'Run test', async (v) => {
    const { steps } = await admin('POST', 'ldap/test', JSON.stringify(v));
    fill(result, table('Steps', ['Step', 'Result', 'Details'], steps.map((s) => [s.name, s.failed ? badge('failed', 'bad') : badge('ok'),
      [shown(s.detail), s.failed && h('p', null, s.advice + '.')]])));
    return true;
  }, { dialog: d }), { wide: true });
}

const sync = () => admin('POST', 'ldap/sync').then((r) => say(`${plural(r.users, 'user')} checked, ${r.blocked} blocked`), oops);

const disconnect = (draw) => ask('Disconnect the directory?',
  'All directory users lose their access until you connect it again. Their sessions and share links end permanently.',
  'Disconnect directory', async () => { await admin('DELETE', 'ldap'); await draw(); });
