package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/server/admin"
	"cairn/server/status"
)

// splitReplication separates the rules that a file can have from the rule of the whole store. Each result is a
// configuration, or nil.
func splitReplication(v any) (ordinary, mirror any) {
	cfg := asObject(v)
	rules := asList(cfg["Rules"])
	i := slices.IndexFunc(rules, func(rule any) bool { return asObject(rule)["ID"] == replication.MirrorRule })
	if i < 0 {
		return v, nil
	}
	if len(rules) > 1 {
		ordinary = cfg.with(object{"Rules": slices.Concat(rules[:i], rules[i+1:])})
	}
	return ordinary, cfg.with(object{"Rules": rules[i : i+1]})
}

// replicationToSend completes the configuration of a file. Each rule gets a DeleteReplication, because the server would
// otherwise keep the old value. The rule of the whole store stays, with the highest priority.
func replicationToSend(want, mirror any) any {
	if want == (none{}) && mirror == nil {
		return want
	}
	var rules []any
	next := 0
	for _, v := range slices.Concat(asList(asObject(want)["Rules"]), asList(asObject(mirror)["Rules"])) {
		rule := asObject(v).with(nil)
		if !rule.has("DeleteReplication") {
			rule["DeleteReplication"] = object{"Status": "Disabled"}
		}
		priority, _ := strconv.Atoi(rule.text("Priority")) // absent: 0
		if rule["ID"] == replication.MirrorRule {
			rule["Priority"] = strconv.Itoa(max(priority, next))
		}
		rules, next = append(rules, rule), max(next, priority+1)
	}
	if want == (none{}) {
		want = mirror
	}
	return asObject(want).with(object{"Rules": rules})
}

func (p *planner) planReplication(ctx context.Context, b resource) error {
	s := p.settings["replication"]
	if !b.differs(s.name) {
		return nil
	}
	at, want := b.at.in(s.name), b.want[s.name]
	if _, mirror := splitReplication(want); mirror != nil {
		p.reject(at, "the store manages the rule %s itself: remove it from the file", replication.MirrorRule)
		return nil
	}
	removed := removedReplicationRules(b)
	word := confirmationOf("unsent", b, object{"removed": removed})
	unsent, err := p.store.unsentChanges(ctx, b.name, removed)
	if err != nil {
		return err
	}
	if len(removed) > 0 {
		p.annotate(at, cmp.Or(unsent, "a removed rule discards the changes that it has not sent yet"))
	}
	if unsent != "" {
		p.requireConfirmation(b, s.name, word, unsent)
	}
	put := func(ctx context.Context) error {
		if !slices.Contains(b.want.texts("confirm"), word) { // clients may have written since the plan
			if unsent, err := p.store.unsentChanges(ctx, b.name, removed); err != nil || unsent != "" {
				return cmp.Or(err, errors.New(unsent))
			}
		}
		return p.store.putReplication(ctx, b.name, s, want)
	}
	if want == (none{}) {
		p.add(creating, at, put)
		return nil
	}
	if len(asList(asObject(want)["Rules"])) == 0 {
		p.reject(at, "this setting needs a rule: to remove it, write 'replication: none'")
		return nil
	}
	p.add(configuring, at, put)
	return p.checkReplication(ctx, b, s)
}

// putReplication reads the rule of the whole store again, because the store adds it to a new bucket during the run.
func (s Store) putReplication(ctx context.Context, bucket string, of setting, want any) (failed error) {
	for {
		present, err := s.get(ctx, bucket, of)
		if err != nil {
			return err
		}
		_, mirror := splitReplication(present)
		if failed != nil && mirror == nil { // a new rule was not the reason
			return failed
		}
		if _, _, failed = s.send(ctx, of.put(bucket, replicationToSend(want, mirror))); failed == nil || mirror != nil {
			return failed
		}
	}
}

// removedReplicationRules returns the filters and destinations that only the present rules have.
func removedReplicationRules(b resource) []any {
	scopes := func(bucket object) (all []any) {
		for _, v := range asList(bucket.child("replication")["Rules"]) {
			rule := asObject(v)
			all = append(all, object{"Prefix": rule["Prefix"], "Filter": rule["Filter"], "Destination": object{"Bucket": rule.child("Destination")["Bucket"]}})
		}
		return all
	}
	return b.shape.member("replication").member("Rules").missing(scopes(b.have), scopes(b.want))
}

// unsentChanges describes the changes that wait for the destinations of some rules, or returns "".
func (s Store) unsentChanges(ctx context.Context, bucket string, rules []any) (string, error) {
	if len(rules) == 0 {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	all, err := admin.GetReplication.Call(ctx, s.Admin, bucket)
	if isRefused(err, 403) {
		return "a removed rule discards its unsent changes, and counting them needs cairn:GetReplication", nil
	}
	for _, r := range all {
		sendsThere := func(rule any) bool {
			arn := asObject(rule).child("Destination").text("Bucket")
			isOtherSite := func(o status.Replication) bool {
				return o.Site != r.Site && strings.HasPrefix(arn, "arn:aws:s3:"+o.Site+":")
			}
			return strings.HasSuffix(arn, ":"+r.RemoteBucket) && !slices.ContainsFunc(all, isOtherSite)
		}
		switch {
		case r.Drained() || !slices.ContainsFunc(rules, sendsThere):
		case r.Pending+r.Failed == 0:
			return fmt.Sprintf("a removed rule discards its unsent changes, and the search for those to %s/%s has not finished", r.Site, r.RemoteBucket), nil
		default:
			return fmt.Sprintf("a removed rule discards its unsent changes (%d for %s/%s)", r.Pending+r.Failed, r.Site, r.RemoteBucket), nil
		}
	}
	return "", err
}

// checkReplication checks the rules, and lets the server test their destinations.
func (p *planner) checkReplication(ctx context.Context, b resource, s setting) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	doc := s.put(b.name, replicationToSend(b.want[s.name], b.have[mirrorField])).Body
	err := admin.CheckReplication.Call(ctx, p.store.Admin, &admin.ReplicationCheck{Bucket: b.name, ObjectLock: b.after().has("objectLock"), Rules: string(doc)})
	if refused, is := errors.AsType[*admin.RefusedError](err); is && refused.Status == 400 {
		p.check(b.at.in(s.name), err)
		return nil
	}
	return err
}
