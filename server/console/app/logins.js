// Company logins: which groups of identity providers and directories get which IAM groups.

import { h, fill } from './dom.js';
import { admin, iam, query } from './api.js';
import { all } from './xml.js';
import { ask, badge, button, card, dialog, field, form, say, shown, table } from './ui.js';
import { can, offer } from './rights.js';
import { directory } from './ldap.js';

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
    h('p', { class: 'quiet' }, 'Members of an external group get the policies of an IAM group. Groups without a mapping grant nothing.'),
    box, h('div', { class: 'row' }, offer(button('Add mapping', () => add(draw), { kind: 'main', icon: 'plus' }), change)));
}

const nameOf = (m) => m.external_name || m.external;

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
