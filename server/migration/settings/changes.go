package settings

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"cairn/s3api/minio/miniopolicy"
	"cairn/s3api/wire/s3xml"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
)

const (
	unreadable = "unreadable" // as Item.State
	allUsers   = "all"        // the name of the item for an export that the old store refuses
)

func hashOf(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12])
}

// agrees reports whether cairn has the item as the old store has it, apart from the differences that Why names.
func (it *Item) agrees() bool {
	return (it.Outcome == Imported || it.Outcome == Changed) && !it.missing
}

func (it *Item) id() [2]string { return [2]string{it.Kind, it.Name} }

// Record returns the items of earlier calls of Users or Bucket, updated with those of another one. An imported item
// stays until cairn has its successor, so that repeating the call hides no change. Items keep their positions.
func Record(earlier, items []Item) []Item {
	all, at := slices.Clone(earlier), map[[2]string]int{}
	for i := range all {
		at[all[i].id()] = i
	}
	repeated := slices.ContainsFunc(earlier, func(it Item) bool { return it.State != "" || it.Kind == KindBucket })
	for _, it := range items {
		i, known := at[it.id()]
		if repeated && (known && all[i].Excess != it.Excess || !known && it.State == "") { // an operator has granted it during the import
			it.Excess = ""
		}
		switch {
		case !known:
			all = append(all, it)
		case it.agrees() || !all[i].agrees():
			all[i] = it
		}
	}
	return all
}

// Change is a change in the old store that cairn does not have, or an Item.Excess that has lasted since the start.
type Change struct {
	Item
	// Advisory is set if it does not keep the import from finishing: the item was changed in cairn, too, or an earlier
	// release has imported it with a difference. What is right is then the operator's decision.
	Advisory bool
}

// UserChanges returns how the users, groups and policies of the old store have changed since they were recorded. It
// changes nothing.
func (c *Importer) UserChanges(ctx context.Context, link *site.Link, recorded []Item) ([]Change, error) {
	items, err := c.Users(ctx, link, false)
	if err != nil {
		return nil, err
	}
	if len(items) > 0 && items[0].Kind == kindUsers && slices.ContainsFunc(recorded, func(it Item) bool { return it.State != "" }) {
		items[0].Why = "the users cannot be compared with the imported ones: " + items[0].Why
		return []Change{{Item: items[0]}}, nil
	}
	d, err := c.cfg.Identities.In(c.cfg.Account)
	if err != nil {
		return nil, err
	}
	mapped, err := mappedGroups(ctx, d)
	if err != nil {
		return nil, err
	}
	return changes(recorded, items, func(it Item) (active bool, err error) {
		switch m := miniopolicy.NewDirectory(d); it.Kind { // a policy or group has an effect through users, or through a mapping
		case kindPolicy:
			for _, policies := range mapped {
				active = active || slices.Contains(policies, it.Name)
			}
		case kindGroup:
			_, active = mapped[it.Name]
		case kindUser:
			var u miniopolicy.User
			u, err = m.User(ctx, it.Name)
			active = !u.Disabled
		case kindService:
			var s miniopolicy.ServiceAccount
			s, err = m.ServiceAccount(ctx, it.Name)
			active = !s.Disabled
		}
		if errs.Is(err, errs.NotFound) || errs.Is(err, errs.InvalidArgument) {
			return false, nil
		}
		return active, err
	})
}

// BucketChanges is like UserChanges for the settings of a bucket.
func (c *Importer) BucketChanges(ctx context.Context, link *site.Link, name string, recorded []Item) ([]Change, error) {
	product, err := c.detect(ctx, link, false)
	if err != nil {
		return nil, err
	}
	// It does not list the bucket, which would import what the listing finds in the old store.
	if _, err := c.cfg.Do(ctx, &site.Request{Method: "HEAD", Bucket: name}); refusal(err) != "" {
		return nil, nil
	} else if err != nil {
		return nil, localError(err)
	}
	b := &bucketImport{cfg: &c.cfg, link: link, name: name, product: product, exists: true}
	settings := b.settings()
	for _, s := range settings {
		if err := b.importSetting(ctx, s); err != nil {
			return nil, err
		}
	}
	return changes(recorded, b.items, func(it Item) (bool, error) {
		i := slices.IndexFunc(settings, func(s setting) bool { return s.kind == it.Kind })
		if i < 0 {
			return false, nil
		}
		there, _, err := b.compare(ctx, &settings[i], &change{present: func(own *s3xml.Element) (there, same bool) {
			switch settings[i].query { // every bucket has these
			case "acl":
				public, _ := publicGrants(own)
				return len(public) > 0, false
			case "encryption":
				return false, false
			}
			return canonical(own) != "", false
		}})
		return there, err
	})
}

// changes compares recorded items with present ones. has reports whether an item is still in force in cairn.
func changes(recorded, items []Item, has func(Item) (bool, error)) (found []Change, err error) {
	left := map[[2]string]Item{}
	for _, it := range recorded {
		left[it.id()] = it
	}
	for _, it := range items {
		was, known := left[it.id()]
		if it.Excess != "" && it.Excess == was.Excess {
			why := "cairn may allow more than the old store (" + cmp.Or(it.Why, was.Why) + "): make it equal, or remove it in cairn"
			found = append(found, Change{Kind: it.Kind, Name: it.Name, Outcome: Kept, Why: why})
			continue
		}
		if it.denied && it.Excess != "" && was.agrees() && it.State != was.State {
			const why = "the old store denies requests without credentials, and cairn may admit them: remove the grants to everyone in cairn"
			found = append(found, Change{Kind: it.Kind, Name: it.Name, Outcome: Kept, Why: why})
			delete(left, it.id())
			continue
		}
		if it.State == "" {
			continue
		}
		delete(left, it.id())
		change := Change{Kind: it.Kind, Name: it.Name, Outcome: Kept}
		switch {
		case it.lacksDeny && was.agrees():
			change.Why = it.Why
		case known && it.former != nil && was.State == "" && it.missing:
			change.Outcome, change.Why = Skipped, "it was left out, but cairn can import it now: repeat the command that started the import"
		case known && it.former != nil && it.former.state == was.State:
			change.Advisory, change.Outcome, change.Why = true, Changed, it.formerDifference()
			if change.Why == "" || change.Why == was.Why {
				continue
			}
		case it.agrees(), it.State == was.State:
			continue
		case it.State == unreadable:
			change.Why = "it cannot be compared: " + it.Why
		case it.missing && !(known && was.agrees()):
			change.Outcome, change.Why = Skipped, "it is new in the old store: repeat the command that started the import"
		case it.own != "" && it.own != was.State:
			change.Advisory, change.Why = true, "it was changed in both stores, and cairn keeps its own"
		default:
			change.Why = "it was changed in the old store during the import: make the same change in cairn"
		}
		found = append(found, change)
	}
	for _, was := range recorded {
		// An operator may have mapped a group that the import has skipped.
		imported := was.agrees() || was.Kind == kindGroup && was.Outcome == Skipped
		if _, gone := left[was.id()]; !gone || was.State == "" || !imported {
			continue
		}
		if there, err := has(was); err != nil {
			return nil, err
		} else if there {
			const why = "it was removed from the old store during the import, and is still in force in cairn: remove it there"
			found = append(found, Change{Kind: was.Kind, Name: was.Name, Outcome: Kept, Why: why})
		}
	}
	return found, nil
}
