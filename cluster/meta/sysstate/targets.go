package sysstate

import (
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// Limits of targets, and of bucket configurations that name them.
const (
	targetsMax        = 1000
	targetNameMax     = 80       // bytes
	targetBytesMax    = 64 << 10 // encoded size of its settings and secrets
	notificationMax   = 1 << 20  // encoded size
	notificationRules = notification.RulesMax
)

// putTarget adds or replaces a target. Nodes read targets again from time to time, so nothing waits until all of them
// know it.
func (t *tx) putTarget(op *metapb.PutTargetOp) error {
	want := op.GetTarget()
	if detail := checkTarget(want); detail != "" {
		return refuse(errs.InvalidArgument, "%s", detail)
	}
	cur := &metapb.SysTarget{}
	there, err := get(t.b, targetKey(want.Name), cur)
	switch {
	case err != nil:
		return err
	case there && !op.Replace:
		return refuse(errs.Conflict, "there is a target of this name")
	case !there:
		if n, err := t.countTargets(); err != nil {
			return err
		} else if n >= targetsMax {
			return refuse(errs.EntityTooLarge, "a store has at most %d targets", targetsMax)
		}
	}
	row := proto.CloneOf(want)
	row.Format, row.CreatedMs, row.Generation = 1, t.now, 1
	if there {
		row.CreatedMs, row.Generation = cur.CreatedMs, cur.Generation+1
	}
	return put(t.b, targetKey(row.Name), row)
}

// checkTarget returns what is wrong with a target, or "" if nothing is. It does not check the settings of its kind.
func checkTarget(g *metapb.SysTarget) string {
	size := 0
	for _, kv := range g.GetSettings() {
		size += kv.SizeVT()
	}
	for _, kv := range g.GetSecrets() {
		size += kv.SizeVT()
	}
	switch {
	case !targetName(g.GetName()):
		return "the name of a target has 1 to 80 letters, digits, hyphens, underscores and periods, and is not . or .."
	case g.Kind == "" || len(g.Kind) > nameBytesMax:
		return "a target needs a kind"
	case size > targetBytesMax:
		return "the settings of a target have at most 64 KiB"
	case metapb.WhenFull_name[int32(g.WhenFull)] == "":
		return "it is not known what is to happen when too many events wait"
	case g.AgeMaxMs < 0:
		return "the age of events is not negative"
	}
	return ""
}

// targetName reports whether a target can have this name. URLs with "." or ".." would lead to another place.
func targetName(s string) bool {
	return s != "" && s != "." && s != ".." && len(s) <= targetNameMax && !strings.ContainsFunc(s, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.", r))
	})
}

// countTargets reads the names of all targets, of which there are few.
func (t *tx) countTargets() (n int, err error) {
	start, end := kindSpan(kindTarget)
	err = scan(t.b, start, end, func(_, _ []byte) (bool, error) {
		n++
		return true, nil
	})
	return n, err
}

// removeTarget removes a target. Buckets that still name it continue to do so: a later target with the same name gets
// their events.
func (t *tx) removeTarget(op *metapb.RemoveTargetOp) error {
	if there, err := has(t.b, targetKey(op.GetName())); err != nil {
		return err
	} else if !there {
		return refuse(errs.NotFound, "there is no target of this name")
	}
	if !op.Force {
		bk, err := t.namedBy(op.Name)
		if err != nil {
			return err
		}
		if bk != nil {
			return refuse(errs.Conflict, "the notification configuration of bucket %s names the target", bk.Name)
		}
	}
	return t.b.Delete(targetKey(op.Name), nil)
}

// namedBy returns a bucket whose notification configuration names a target, or nil if there is none.
func (t *tx) namedBy(target string) (bk *metapb.SysBucket, err error) {
	start := namedPrefix(target)
	err = scan(t.b, start, prefixEnd(start), func(k, _ []byte) (bool, error) {
		var err error
		bk, err = indexed(t.b, k, k[len(start):])
		return false, err
	})
	return bk, err
}

// checkNotification rejects a configuration that is too long, or that names a target that does not exist. The proposer
// has checked the rest.
func (t *tx) checkNotification(cfg *metapb.NotificationConfig) error {
	if cfg.SizeVT() > notificationMax || len(cfg.GetRules()) > notificationRules {
		return refuse(errs.InvalidArgument, "a notification configuration has at most %d rules and %d bytes", notificationRules, notificationMax)
	}
	for _, rule := range cfg.GetRules() {
		arn, ok := notification.ParseARN(rule.GetArn())
		if !ok {
			return refuse(errs.InvalidArgument, "%q is not the ARN of a destination", rule.GetArn())
		}
		if !targetName(arn.Target()) {
			return refuse(errs.NotFound, "%s", rule.Arn)
		}
		if there, err := has(t.b, targetKey(arn.Target())); err != nil {
			return err
		} else if !there {
			return refuse(errs.NotFound, "%s", rule.Arn) // without any other text, because this becomes part of S3's response
		}
	}
	return nil
}

// setNotification replaces the bucket's configuration; nil: there is none.
func (t *tx) setNotification(bk *metapb.SysBucket, cfg *metapb.NotificationConfig) error {
	if err := t.unname(bk); err != nil {
		return err
	}
	bk.Notification = cfg
	for _, rule := range cfg.GetRules() {
		if err := t.b.Set(namedKey(targetOf(rule), bk.Id), nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// unname removes the rows that record which targets the bucket names.
func (t *tx) unname(bk *metapb.SysBucket) error {
	for _, rule := range bk.Notification.GetRules() {
		if err := t.b.Delete(namedKey(targetOf(rule), bk.Id), nil); err != nil {
			return err
		}
	}
	return nil
}

// targetOf returns the name of the target in a rule of a bucket's configuration.
func targetOf(rule *metapb.NotificationRule) string {
	arn, _ := notification.ParseARN(rule.GetArn()) // it was checked
	return arn.Target()
}

// Target returns the target with a name, or NotFound if there is none.
func Target(r pebble.Reader, name string) (*metapb.SysTarget, error) {
	g := &metapb.SysTarget{}
	ok, err := get(r, targetKey(name), g)
	if err == nil && !ok {
		err = errs.New(errs.NotFound, "target", name, "there is no target of this name")
	}
	if err != nil {
		return nil, err
	}
	return g, nil
}

// Targets returns all targets, sorted by name: at most 1000, of at most 64 KiB each.
func Targets(r pebble.Reader) ([]*metapb.SysTarget, error) {
	all, _, err := TargetsPage(r, "", targetsMax, targetsMax*2*targetBytesMax)
	return all, err
}

// TargetsPage returns up to max targets whose names come after after, sorted by name, and whether there are more. They
// have at most bytesMax bytes, unless there is only one.
func TargetsPage(r pebble.Reader, after string, max, bytesMax int) (page []*metapb.SysTarget, more bool, err error) {
	start, end := kindSpan(kindTarget)
	if after != "" {
		start = append(targetKey(after), 0)
	}
	size := 0
	err = scan(r, start, end, func(k, v []byte) (bool, error) {
		if more = len(page) >= max || len(page) > 0 && size+len(v) > bytesMax; more {
			return false, nil
		}
		g := &metapb.SysTarget{}
		if err := g.UnmarshalVT(v); err != nil {
			return false, corrupt(k, err)
		}
		page, size = append(page, g), size+len(v)
		return true, nil
	})
	if err != nil {
		return nil, false, err
	}
	return page, more, nil
}
