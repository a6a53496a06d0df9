package settings

import (
	"bytes"
	"context"
	"slices"

	"cairn/s3api/auth/directory"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
)

const (
	enabled = "enabled" // as Item.Excess of a user, service account or mapped group
	onlyOwn = "only cairn has it, and it may give access to the imported objects"
)

// findExcess marks the enabled users, service accounts and groups with an LDAP mapping that differ from those of the
// old store, and adds those that only cairn has. Policies and other groups have an effect only through them.
func (p *userImport) findExcess(ctx context.Context) error {
	if slices.ContainsFunc(p.items, func(it Item) bool { return it.Kind == kindUsers }) { // the old store hides its users
		return nil
	}
	at := map[[2]string]int{}
	for i, it := range p.items {
		if at[it.id()] = i; it.Why == sameAsRoot {
			p.items[i].Excess = enabled
		}
	}
	mark := func(kind, name, excess string) {
		if i, known := at[[2]string{kind, name}]; !known {
			p.items = append(p.items, Item{Kind: kind, Name: name, Outcome: Kept, Why: onlyOwn, Excess: excess})
		} else if !p.items[i].agrees() {
			p.items[i].Excess = enabled
		}
	}
	mapped, err := mappedGroups(ctx, p.d)
	if err != nil {
		return err
	}
	for _, name := range sortedKeys(mapped) {
		if directory.IsDN(name) {
			mark(kindGroup, name, enabled)
		} else { // no import has mapped it
			mark(kindGroup, name, "")
		}
	}
	users, err := p.m.Users(ctx)
	if err != nil {
		return err
	}
	active := map[string]bool{"": true} // the parents whose service accounts work
	for _, u := range users {
		if active[u.Name] = !u.Disabled; u.Disabled {
			continue
		}
		switch _, _, err := p.d.KeyOwner(ctx, u.Name); {
		case errs.Is(err, errs.NotFound): // no import has created it: an imported user's name is its access key
			mark(kindUser, u.Name, "")
		case err != nil:
			return err
		default:
			mark(kindUser, u.Name, enabled)
		}
	}
	services, err := p.m.AllServiceAccounts(ctx)
	for _, s := range services {
		if !s.Disabled && active[s.Parent] {
			mark(kindService, s.AccessKey, enabled)
		}
	}
	return err
}

// findExcess marks the item of a policy or ACL that cairn does not have as wanted, if that may allow more. wanted is
// nil and the item is empty if the old store has no such setting.
func (b *bucketImport) findExcess(ctx context.Context, s *setting, wanted []byte, item *Item) error {
	if !b.exists || s.query != "policy" && s.query != "acl" {
		return nil
	}
	doc, err := b.cfg.Do(ctx, &site.Request{Method: "GET", Bucket: b.name, Query: s.query + "="})
	if err != nil && !isAbsent(err) {
		return localError(err)
	}
	switch {
	case s.query == "acl":
		public, others := publicGrants(parseElement(doc))
		if len(public)+len(others) == 0 {
			return nil
		}
		b.exposed = b.exposed || len(public) > 0
	case bytes.Contains(doc, []byte(`"Allow"`)):
		status, err := b.cfg.Do(ctx, &site.Request{Method: "GET", Bucket: b.name, Query: "policyStatus="})
		if err != nil {
			return localError(err)
		}
		b.exposed = b.exposed || parseElement(status).Text("IsPublic") == "true"
	case !bytes.Contains(wanted, []byte(`"Deny"`)):
		return nil
	}
	if n := len(b.items) - 1; n >= 0 && b.items[n].Kind == s.kind { // the old store's is unreadable
		item = &b.items[n]
	} else if item.Outcome == "" {
		*item = Item{Kind: s.kind, Name: b.name, Outcome: Kept, Why: onlyOwn}
	}
	item.Excess = hashOf(doc)
	return nil
}

// Exposes reports whether a bucket is public in cairn by a policy or ACL that the old store does not have. It changes
// nothing.
func (c *Importer) Exposes(ctx context.Context, link *site.Link, name string) (bool, error) {
	b, err := c.bucket(ctx, link, name, false)
	if err != nil {
		return false, err
	}
	for _, s := range b.settings() {
		if s.grantsAccess && err == nil {
			err = b.importSetting(ctx, s)
		}
	}
	return b.exposed, err
}
