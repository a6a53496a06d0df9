package model

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// exactRule is a lifecycle rule with one action.
type exactRule struct {
	disabled                bool
	prefix, tag             string
	largerThan, smallerThan int    // bytes; 0: any size
	action                  string // the name of its element
	days                    int    // 0 in an expiration: it removes only markers
	newerVersions           int
	class                   string
}

// Actions of lifecycle rules.
const (
	expireCurrent    = "Expiration"
	expireNoncurrent = "NoncurrentVersionExpiration"
	moveCurrent      = "Transition"
	moveNoncurrent   = "NoncurrentVersionTransition"
	abortUploads     = "AbortIncompleteMultipartUpload"
)

// Events of lifecycle rules.
const (
	ruleRemoved = "LifecycleExpiration:Delete"
	ruleHid     = "LifecycleExpiration:DeleteMarkerCreated"
	ruleMoved   = "LifecycleTransition"
)

func (x *exactClient) drawRule() exactRule {
	c := x.call
	r := exactRule{
		disabled: c.random.IntN(6) == 0, prefix: draw(c, "", "", "a", "a/", "a/b/", "b"), days: 1 + c.random.IntN(3),
		action: draw(c, expireCurrent, expireCurrent, expireNoncurrent, expireNoncurrent, moveCurrent, moveNoncurrent, abortUploads),
		class:  draw(c, "STANDARD_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"),
	}
	if r.action == expireCurrent && c.random.IntN(3) == 0 {
		r.days = 0
	} else if r.action != abortUploads {
		r.tag, r.largerThan, r.smallerThan = draw(c, "", "", "x"), draw(c, 0, 0, 0, 100, 1024), draw(c, 0, 0, 0, 5_000, shardedBytes)
	}
	if r.noncurrent() {
		r.newerVersions = c.random.IntN(3)
	}
	return r
}

func (r exactRule) noncurrent() bool {
	return r.action == expireNoncurrent || r.action == moveNoncurrent
}
func (r exactRule) moves() bool { return r.action == moveCurrent || r.action == moveNoncurrent }

func (r exactRule) document() string {
	optional := func(name string, n int) string { return strings.Repeat(element(name, n), min(n, 1)) }
	conditions := optional("ObjectSizeGreaterThan", r.largerThan) + optional("ObjectSizeLessThan", r.smallerThan)
	if r.tag != "" {
		conditions += tagElement(r.tag)
	}
	selection, state, action := element("Prefix", r.prefix), "Enabled", element("Days", r.days)
	if conditions != "" {
		selection = element("And", selection+conditions)
	}
	if r.disabled {
		state = "Disabled"
	}
	switch {
	case r.noncurrent():
		action = element("NoncurrentDays", r.days) + optional("NewerNoncurrentVersions", r.newerVersions)
	case r.action == abortUploads:
		action = element("DaysAfterInitiation", r.days)
	case r.days == 0:
		action = element("ExpiredObjectDeleteMarker", "true")
	}
	if r.moves() {
		action += element("StorageClass", r.class)
	}
	return element("Rule", element("Status", state)+element("Filter", selection)+element(r.action, action))
}

// due reports whether the rule selects a key at a time, if its days count from since. They end at a midnight.
func (r exactRule) due(key string, since, at time.Time) bool {
	end := since.Add(time.Duration(r.days+1)*lifecycleDay - time.Millisecond).Truncate(lifecycleDay)
	return !r.disabled && strings.HasPrefix(key, r.prefix) && (r.days == 0 || !at.Before(end))
}

// dueEvent returns the event of what a rule does to the ith version of a key at a time, or "".
func (b *exactBucket) dueEvent(r exactRule, key string, i int, at time.Time) string {
	v, coldness := b.keys[key][i], []string{"STANDARD", "STANDARD_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"}
	size, since := len(v.data), v.modified
	if since = cmp.Or(since, v.written); i > 0 {
		since = v.noncurrent
	}
	switch {
	case r.action == abortUploads || r.noncurrent() != (i > 0) || i > 0 && i <= r.newerVersions || !r.due(key, since, at):
	case r.tag != "" && v.tag != r.tag || r.largerThan > 0 && size <= r.largerThan || r.smallerThan > 0 && size >= r.smallerThan:
	case r.moves():
		if !v.marker && slices.Index(coldness, v.class) < slices.Index(coldness, r.class) && (size >= 128<<10 || r.largerThan+r.smallerThan > 0) {
			return ruleMoved
		}
	case i > 0 && v.locked(false) || i == 0 && v.marker && len(b.keys[key]) > 1 || r.days == 0 && !v.marker:
	case i > 0 || v.marker || b.versioning == "":
		return ruleRemoved
	default:
		return ruleHid
	}
	return ""
}

// applyExactRules lets random rules work for some days. Their order is cairn's choice, so the bucket follows their
// events: each must have been due, nothing that is due may remain, and the listing must agree afterwards.
func applyExactRules(c *call) error {
	if c.excused(NotExpired, "the site is not calm", !c.site.calm()) {
		return errSkip
	}
	x, err := c.newExactClient()
	if err != nil {
		return err
	}
	x.sendRandomRequests(exactRequestsPerStep / 2)
	x.listVersions("", "")
	var rules []exactRule
	document := ""
	for range 2 + c.random.IntN(5) {
		r := x.drawRule()
		rules, document = append(rules, r), document+r.document()
	}
	c.logf("%s gets the rules %+v", x.name, rules)
	if _, ok := x.expect(request{method: http.MethodPut, query: query("lifecycle", ""), body: []byte(element("LifecycleConfiguration", document))}, http.StatusOK); !ok {
		return x.err
	}
	for range 1 + c.random.IntN(3) {
		x.followAborts(rules)
		time.Sleep(lifecycleDay)
	}
	deadline := time.Now()
	c.site.require(NotExpired, func() error { x.followRules(rules, time.Now()); return x.overdueAction(rules, deadline) })
	x.expect(request{method: http.MethodDelete, query: query("lifecycle", "")}, http.StatusNoContent)
	removed := time.Now()
	c.site.checkQueues()
	x.followRules(rules, removed)
	x.auditVersions()
	x.restoreArchives()
	if x.err != nil { // rules or restores may still be in force
		c.site.exact = nil
	}
	return x.err
}

// followRules applies the new events of rules that were in force until some time.
func (x *exactClient) followRules(rules []exactRule, until time.Time) {
	x.followAborts(rules)
	for key, events := range x.receivedEvents() {
		for _, e := range events[min(len(events), len(x.events[key])):] {
			id, i := cmp.Or(e.VersionID, nullID), 0
			if e.name != ruleHid || len(x.keys[key]) == 0 {
				i = slices.IndexFunc(x.keys[key], func(v *exactVersion) bool { return v.id == id })
			}
			explains := func(r exactRule) bool {
				return x.dueEvent(r, key, i, e.at) == e.name && (!r.moves() || r.class == e.class)
			}
			if x.require(i >= 0 && !e.at.After(until) && slices.ContainsFunc(rules, explains), "no rule explains %+v for version %d", e, i); x.err != nil {
				return
			}
			switch x.events[key] = append(x.events[key], e); e.name {
			case ruleMoved:
				x.keys[key][i].class = e.class
			case ruleRemoved:
				x.remove(key, id)
			case ruleHid:
				x.add(key, &exactVersion{marker: true, id: id, written: e.at}, e.at)
			}
		}
	}
}

func (u *exactUpload) due(rules []exactRule, at time.Time) bool {
	return slices.ContainsFunc(rules, func(r exactRule) bool { return r.action == abortUploads && r.due(u.key, u.begun, at) })
}

// followAborts forgets the uploads that rules have aborted, which causes no event.
func (x *exactClient) followAborts(rules []exactRule) {
	listed := x.listedUploads("")
	x.uploads = filter(x.uploads, func(u *exactUpload) bool {
		x.require(slices.Contains(listed, u.id) || u.due(rules, time.Now()), "the upload of %q from %v is gone, but not due", u.key, u.begun)
		return slices.Contains(listed, u.id)
	})
}

func (x *exactClient) overdueAction(rules []exactRule, at time.Time) error {
	for key, versions := range x.keys {
		for i := range versions {
			if n := slices.IndexFunc(rules, func(r exactRule) bool { return x.dueEvent(r, key, i, at) != "" }); n >= 0 {
				return fmt.Errorf("there is no event of the rule %+v for version %d of %q", rules[n], i, key)
			}
		}
	}
	if i := slices.IndexFunc(x.uploads, func(u *exactUpload) bool { return u.due(rules, at) }); i >= 0 {
		return fmt.Errorf("the upload of %q stays, which is due", x.uploads[i].key)
	}
	return nil
}

// restoreArchives requires that archived versions are readable only between the end of a restore and its expiry.
func (x *exactClient) restoreArchives() {
	keys := map[*exactVersion]string{}
	var archived []*exactVersion
	for _, key := range sortedKeys(x.keys) {
		for _, v := range filter(x.keys[key], (*exactVersion).archived) {
			keys[v], archived = key, append(archived, v)
			body := []byte(element("RestoreRequest", element("Days", 1)))
			x.expect(request{method: http.MethodPost, key: key, query: x.address(key, v, "restore", ""), body: body}, http.StatusAccepted)
			x.auditVersion(key, v)
		}
	}
	if len(archived) == 0 {
		return
	}
	time.Sleep(lifecycleDay * 3 / 4) // a restore takes up to half a day
	for _, v := range filter(archived, func(v *exactVersion) bool { return len(v.data) > 0 }) {
		first, last := x.drawRange(len(v.data))
		x.readRange(keys[v], v, fmt.Sprint(first, "-", last), first, last)
		x.readRange(keys[v], v, "0-", 0, len(v.data)-1)
	}
	time.Sleep(lifecycleDay * 3 / 2)
	for _, v := range archived {
		x.auditVersion(keys[v], v)
	}
}
