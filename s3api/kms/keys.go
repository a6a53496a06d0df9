package kms

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
)

// Limits. Where AWS has a limit, cairn uses the same.
const (
	KeysMax            = 10_000 // of an account
	versionsMax        = 1000   // of a key
	descriptionMax     = 8192
	tagsMax            = 50
	PolicyBytesMax     = 32 << 10
	TextBytesMax       = 4096 // of Encrypt
	DeletionDaysMin    = 7
	DeletionDaysMax    = 30
	RotationDaysMin    = 90
	RotationDaysMax    = 2560
	RotationDaysNormal = 365
	aliasMax           = 256 - len(aliasPrefix)
	remoteMax          = 1024
)

// Key describes a master key.
type Key struct {
	ID, ARN     string
	Account     string // canonical user ID
	Created     time.Time
	Description string
	Disabled    bool
	DeleteAt    time.Time // zero: no deletion is scheduled
	Managed     bool      // created automatically, for alias/aws/s3
	Policy      string    // "": the default policy
	Tags        []Tag
	RotateDays  int // 0: no automatic rotation
	Versions    []Version
	Service     string // the external key service of the key; "": the key is in this store
	Remote      string // the name of the key in that service
	Damaged     bool   // its row cannot be read: only the ID is known

	principals map[string]string // as masterRow.Principals
}

// Version describes one version of a key.
type Version struct {
	Number   uint32
	Made     time.Time
	OnDemand bool // requested by an operator or client, not by the schedule
}

func (s *Service) shown(id string, row *masterRow) *Key {
	k := &Key{ID: id, Account: row.Account, Created: row.Created, Description: row.Description, Disabled: row.Disabled, DeleteAt: row.DeleteAt, Managed: row.Managed, Policy: row.Policy,
		Tags: slices.Clone(row.Tags), RotateDays: row.RotateDays, Service: row.Service, Remote: row.Remote, principals: row.Principals}
	if id != storeID {
		k.ARN = s.arn(row.Account, "key/"+id)
	}
	for _, v := range row.Versions {
		k.Versions = append(k.Versions, Version{v.Number, v.Made, v.OnDemand})
	}
	return k
}

// NextRotation returns the time of the next automatic rotation, or zero if there is none.
func (k *Key) NextRotation() time.Time { return nextRotation(k.RotateDays, k.Created, k.Versions) }

func nextRotation(days int, created time.Time, versions []Version) time.Time {
	if days == 0 {
		return time.Time{}
	}
	last := created
	for _, v := range versions {
		if !v.OnDemand { // a rotation on request does not change the schedule, as at AWS
			last = v.Made
		}
	}
	return last.AddDate(0, 0, days)
}

// Spec describes a key to create.
type Spec struct {
	Account     string // canonical user ID
	Description string
	Policy      string
	Tags        []Tag
	Service     string // the service of an external key
	Remote      string // the name of the key in that service
	By          Caller // the caller, whom Policy must allow this action; without an action, this is not checked
}

// Create creates a master key.
func (s *Service) Create(ctx context.Context, spec Spec) (*Key, error) {
	return s.create(ctx, spec, "")
}

// create creates a master key. If alias is not empty, it also creates this alias, and returns nil if the alias already
// exists.
func (s *Service) create(ctx context.Context, spec Spec, alias string) (*Key, error) {
	if err := checkSpec(&spec); err != nil {
		return nil, err
	}
	ring, err := s.ringKey(ctx)
	if err != nil {
		return nil, err
	}
	id := newID()
	if err := s.checkPolicyAllows(ctx, spec.By, id, spec.Account, spec.Policy); err != nil {
		return nil, err
	}
	now, err := s.storeTime(ctx)
	if err != nil {
		return nil, err
	}
	row := &masterRow{Account: spec.Account, Created: now, Description: spec.Description, Tags: spec.Tags, Service: spec.Service, Remote: spec.Remote, Managed: alias == managedAlias}
	if spec.Service == "" {
		row.Versions = []version{newVersion(&ring, id, 1, now)}
	} else if err := s.tryRemote(ctx, spec.Service, spec.Remote); err != nil {
		return nil, err
	}
	if err := s.roomForKey(ctx, spec.Account); err != nil {
		return nil, err
	}
	there := false
	err = s.change(ctx, func(t *tx) error {
		if err := t.setPolicy(row, spec.Policy); err != nil {
			return err
		}
		if spec.Service != "" {
			service, err := get[serviceRow](t, serviceKey(spec.Service))
			if err != nil || service == nil {
				return orMissing(err, spec.Service)
			}
			if err := t.put(serviceKey(spec.Service), service); err != nil { // RemoveService notices the new key by this write
				return err
			}
		}
		if alias != "" {
			to := aliasKey(policy.AccountNumber(spec.Account), strings.TrimPrefix(alias, aliasPrefix))
			old, err := get[aliasRow](t, to)
			if there = err == nil && old != nil; there || err != nil && !errs.Is(err, errs.Corrupt) { // a damaged one is replaced
				return err
			}
			if err := t.put(to, &aliasRow{Key: id, Created: now, Updated: now}); err != nil {
				return err
			}
		}
		return t.put(masterKey(id), row)
	})
	if err != nil || there {
		return nil, err
	}
	return s.shown(id, row), nil
}

func orMissing(err error, service string) error {
	if err == nil {
		err = refuse(StoreNotFound, "There is no key service %s", clip(service))
	}
	return err
}

func (s *Service) tryRemote(ctx context.Context, service, remote string) error {
	c, err := s.client(ctx, service)
	if Is(err, KeyUnavailable) {
		return orMissing(nil, service)
	}
	if err == nil {
		err = try(ctx, c, remote)
	}
	if err != nil && isRefusal(err) {
		return refusal(Validation, err, "The key service %s does not seal and open with a key %s: %s", service, clip(remote), err)
	}
	if err != nil {
		return refusal(DependencyTimeout, err, "The key service %s does not respond", service)
	}
	return nil
}

func checkSpec(spec *Spec) error {
	if err := checkDescription(spec.Description); err != nil {
		return err
	}
	if err := checkPolicy(spec.Policy); err != nil {
		return err
	}
	tags, err := Tagged(nil, spec.Tags)
	if err != nil {
		return err
	}
	spec.Tags = tags
	if (spec.Service == "") != (spec.Remote == "") || len(spec.Remote) > remoteMax {
		return refuse(Validation, "A key outside has a key service and a name there")
	}
	return nil
}

func checkDescription(text string) error {
	if utf8.RuneCountInString(text) > descriptionMax || !utf8.ValidString(text) {
		return refuse(Validation, "A description has at most %d characters", descriptionMax)
	}
	return nil
}

func checkPolicy(text string) error {
	if text == "" {
		return nil
	}
	if len(text) > PolicyBytesMax {
		return refuse(LimitExceeded, "A key's policy has at most %d bytes", PolicyBytesMax)
	}
	p, err := policy.ParseKey([]byte(text), nil)
	if err == nil {
		err = p.Unsupported()
	}
	if err != nil {
		return refuse(MalformedPolicy, "%s", err)
	}
	return nil
}

// Tagged returns tags with others added. A tag in others replaces the tag with the same key.
func Tagged(tags, others []Tag) ([]Tag, error) {
	out := slices.Clone(tags)
	for i, o := range others {
		switch {
		case o.Key == "" || utf8.RuneCountInString(o.Key) > 128 || utf8.RuneCountInString(o.Value) > 256 || !isTagText(o.Key) || !isTagText(o.Value):
			return nil, refuse(TagException, "A tag has a key of 1 to 128 characters and a value of up to 256: letters, digits, spaces and _.:/=+-@")
		case strings.HasPrefix(strings.ToLower(o.Key), "aws:"):
			return nil, refuse(TagException, "Tag keys that begin with aws: are reserved")
		case slices.ContainsFunc(others[:i], func(t Tag) bool { return t.Key == o.Key }):
			return nil, refuse(TagException, "The tag key %s appears twice", o.Key)
		}
		out = slices.DeleteFunc(out, func(t Tag) bool { return t.Key == o.Key })
		out = append(out, o)
	}
	if len(out) > tagsMax {
		return nil, refuse(LimitExceeded, "A key has at most %d tags", tagsMax)
	}
	return out, nil
}

func isTagText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(c rune) bool {
		return !unicode.IsLetter(c) && !unicode.IsNumber(c) && !unicode.Is(unicode.Z, c) && !strings.ContainsRune("_.:/=+-@", c)
	})
}

// roomForKey returns an error if an account already has KeysMax keys. Keys that are created at the same time can exceed
// the limit slightly.
func (s *Service) roomForKey(ctx context.Context, account string) error {
	n := 0
	err := s.eachMaster(ctx, func(_ string, row *masterRow) error {
		if row.Account == account {
			n++
		}
		return nil
	})
	if err == nil && n >= KeysMax {
		err = refuse(LimitExceeded, "The account has %d keys, and no more can be", KeysMax)
	}
	return err
}

// Key returns a key by its ID, ARN or alias. An alias without an account belongs to the account with this number. If
// number is "", only IDs and ARNs are valid.
func (s *Service) Key(ctx context.Context, number, name string) (k *Key, err error) {
	id := name
	if name != storeID || number != "" {
		if id, err = s.named(ctx, number, name); err != nil {
			return nil, err
		}
	}
	err = s.view(ctx, func(t *tx) error {
		row, err := get[masterRow](t, masterKey(id))
		if err == nil && row == nil {
			err = noKey(name)
		}
		if err == nil {
			k = s.shown(id, row)
		}
		return err
	})
	return k, err
}

// Keys returns up to max keys of an account, sorted by ID, starting after the ID after. account is a canonical user ID.
// If it is "", Keys returns the keys of all accounts, the store's own key, and damaged keys.
func (s *Service) Keys(ctx context.Context, account, after string, max int) (list []*Key, more bool, err error) {
	start := ""
	if after != "" {
		start = masterKey(after)
	}
	err = s.each(ctx, mastersPrefix, start, func(key string, value []byte) (bool, error) {
		row := &masterRow{}
		damaged := decode(key, value, row)
		if damaged != nil {
			s.report(key, damaged)
			row = &masterRow{}
		}
		if account != "" && row.Account != account {
			return true, nil
		}
		if more = len(list) == max; more {
			return false, nil
		}
		k := s.shown(strings.TrimPrefix(key, mastersPrefix), row)
		k.Damaged = damaged != nil
		list = append(list, k)
		return true, nil
	})
	return list, more, err
}

// edit changes the row of a master key.
func (s *Service) edit(ctx context.Context, id string, fn func(*masterRow) error) error {
	return s.change(ctx, func(t *tx) error {
		row, err := get[masterRow](t, masterKey(id))
		if err != nil {
			return err
		}
		if row == nil {
			return noKey(id)
		}
		if err := fn(row); err != nil {
			return err
		}
		s.markChanged(row)
		return t.put(masterKey(id), row)
	})
}

// whole returns an error if the deletion of the key is scheduled: such a key cannot be changed.
func (s *Service) whole(id string, row *masterRow) error {
	if !row.DeleteAt.IsZero() {
		return refuse(InvalidState, "%s is pending deletion.", s.arn(row.Account, "key/"+id))
	}
	return nil
}

// SetDisabled disables or enables a key. Requests that need a disabled key are rejected.
func (s *Service) SetDisabled(ctx context.Context, id string, disabled bool) error {
	return s.edit(ctx, id, func(row *masterRow) error {
		if id == storeID {
			return refuse(Unsupported, "The store's own key can't be disabled: all objects of SSE-S3 need it")
		}
		row.Disabled = disabled
		return s.whole(id, row)
	})
}

// SetDescription replaces a key's description.
func (s *Service) SetDescription(ctx context.Context, id, text string) error {
	if err := checkDescription(text); err != nil {
		return err
	}
	return s.edit(ctx, id, func(row *masterRow) error {
		row.Description = text
		return s.whole(id, row)
	})
}

// SetTags replaces the tags of a key with the result of fn, which gets the current ones.
func (s *Service) SetTags(ctx context.Context, id string, fn func([]Tag) ([]Tag, error)) error {
	return s.edit(ctx, id, func(row *masterRow) (err error) {
		if row.Tags, err = fn(row.Tags); err != nil {
			return err
		}
		return s.whole(id, row)
	})
}

// SetPolicy replaces the policy of a key. If who names an action, the new policy must still allow it. Otherwise, the
// key could end up with a policy that no caller is allowed to change.
func (s *Service) SetPolicy(ctx context.Context, id, text string, who Caller) error {
	if err := checkPolicy(text); err != nil {
		return err
	}
	return s.change(ctx, func(t *tx) error {
		row, err := get[masterRow](t, masterKey(id))
		if err == nil && row == nil {
			err = noKey(id)
		}
		if err == nil {
			err = s.checkPolicyAllows(ctx, who, id, row.Account, text)
		}
		if err == nil {
			err = t.setPolicy(row, text)
		}
		if err != nil {
			return err
		}
		s.markChanged(row)
		return t.put(masterKey(id), row)
	})
}

// checkPolicyAllows returns an error if a policy does not allow the caller's action.
func (s *Service) checkPolicyAllows(ctx context.Context, who Caller, id, account, text string) error {
	if who.Action == "" || text == "" {
		return nil
	}
	if s.MayBy(ctx, who, &Key{ID: id, ARN: s.arn(account, "key/"+id), Account: account, Policy: text}) != nil {
		return refuse(MalformedPolicy, "The new key policy will not allow you to update the key policy in the future.")
	}
	return nil
}

// ScheduleDeletion makes a key unusable immediately, and schedules its deletion after the given number of days.
func (s *Service) ScheduleDeletion(ctx context.Context, id string, days int) (at time.Time, err error) {
	if days < DeletionDaysMin || days > DeletionDaysMax {
		return at, refuse(Validation, "A key is deleted after %d to %d days", DeletionDaysMin, DeletionDaysMax)
	}
	now, err := s.storeTime(ctx)
	if err != nil {
		return at, err
	}
	now = latest(now, s.now()) // after the store was off, its time is behind until a client has confirmed the clock
	err = s.edit(ctx, id, func(row *masterRow) error {
		if id == storeID {
			return refuse(Unsupported, "The store's own key can't be deleted: all objects of SSE-S3 need it")
		}
		if err := s.whole(id, row); err != nil {
			return err
		}
		at = now.AddDate(0, 0, days)
		row.DeleteAt = at
		return nil
	})
	return at, err
}

// CancelDeletion cancels the scheduled deletion of a key and leaves it disabled.
func (s *Service) CancelDeletion(ctx context.Context, id string) error {
	return s.edit(ctx, id, func(row *masterRow) error {
		if row.DeleteAt.IsZero() {
			return refuse(InvalidState, "%s is not pending deletion.", s.arn(row.Account, "key/"+id))
		}
		row.DeleteAt, row.Disabled = time.Time{}, true
		return nil
	})
}

// MayBy returns AccessDenied if the caller is not allowed to use a key for the action.
func (s *Service) MayBy(ctx context.Context, who Caller, k *Key) error {
	m := &master{id: k.ID, arn: k.ARN, row: &masterRow{Account: k.Account, Tags: k.Tags}}
	if k.Policy != "" {
		p, err := policy.ParseKey([]byte(k.Policy), k.principals)
		if err != nil {
			p = policy.Broken()
		}
		m.policy = p.Named("the policy of the key")
	}
	return s.may(ctx, who, m)
}
