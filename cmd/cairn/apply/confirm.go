package apply

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"cairn/server/admin"
	"cairn/server/status"
)

func confirmShape() shape {
	return listOf("confirm", text("").checked(func(v any) (any, error) {
		if !regexp.MustCompile(`^(expiration|public|(expiration|public|unsent)-[0-9a-f]{8}|compliance-\d+[dy])$`).MatchString(asText(v)) {
			return nil, errors.New("remove it, and copy the confirmation from the message of 'cairn apply FILE --plan'")
		}
		return v, nil
	})).doc("Accepts risky changes, as the message names them.")
}

func (p *planner) requireConfirmation(b resource, field, word, risk string) {
	if !slices.Contains(b.want.texts("confirm"), word) {
		p.reject(b.at.in(field), "%s: to accept that, add 'confirm: [%s]' to the bucket", risk, word)
	}
}

// confirmationOf returns a word that confirms only these values, so that a line that stays in a file approves no
// later change.
func confirmationOf(kind string, b resource, values object) string {
	sum := sha256.Sum256([]byte(b.name + compactJSON(values)))
	return fmt.Sprintf("%s-%x", kind, sum[:4])
}

// confirmSetting requires a confirmation of a setting's new value. For its first value, the kind alone is enough:
// exports and the files of earlier releases have that.
func (p *planner) confirmSetting(b resource, field, kind, risk string) {
	if b.shape.member(field).matches(nil, b.have[field]) && slices.Contains(b.want.texts("confirm"), kind) {
		return
	}
	values := object{field: b.want[field]}
	if kind == "expiration" { // the same rules delete more without versioning
		values = object{"lifecycle": b.after()["lifecycle"], "suspended": b.want["versioning"] == "Suspended"}
	}
	p.requireConfirmation(b, field, confirmationOf(kind, b, values), risk)
}

// complianceConfirmation returns "" for a bucket without COMPLIANCE retention. The result includes the period, so that
// a line that stays in a file does not confirm a longer one.
func complianceConfirmation(bucket object) string {
	switch retention := bucket.child("objectLock").child("Rule").child("DefaultRetention"); {
	case retention.text("Mode") != "COMPLIANCE":
		return ""
	case retention.has("Years"):
		return "compliance-" + retention.text("Years") + "y"
	default:
		return "compliance-" + retention.text("Days") + "d"
	}
}

// blockingFlags returns the flag of a public access block that rejects a public value, by field.
func blockingFlags() map[string]string {
	return map[string]string{"policy": "BlockPublicPolicy", "acl": "BlockPublicAcls"}
}

// bypassesBlock reports whether the run stores something public that the resulting block would reject.
func bypassesBlock(b resource, account object, flag string) bool {
	return (b.after().child("publicAccessBlock").isTrue(flag) || account.child("publicAccessBlock").isTrue(flag)) && publishes(b, flag)
}

// confirmationsToCreate returns the confirmations that an empty store needs for an exported bucket.
func confirmationsToCreate(b resource, account object) (words []any) {
	if word := complianceConfirmation(b.want); word != "" {
		words = append(words, word)
	}
	for _, flag := range blockingFlags() {
		if bypassesBlock(b, account, flag) {
			return append(words, "public")
		}
	}
	return words
}

func rulePrefix(rule object) string {
	return rule.text("Prefix") + rule.child("Filter").text("Prefix") + rule.child("Filter").child("And").text("Prefix")
}

// rulesToSimulate returns the lifecycle rules that may delete more after the run than before it.
//
// A simulation is a single scan with the present versioning. It does not show that an unchanged Expiration, which has
// only added delete markers, now leads to deletions: a new rule removes the versions that it makes noncurrent, or its
// markers replace null versions once versioning is suspended. So all versions that such a rule expires count.
// It also shows only one action for each version, so the rules have no transitions, which could hide an expiration.
func rulesToSimulate(b resource) (rules []any) {
	list, all := b.shape.member("lifecycle").member("Rules"), b.after().child("lifecycle")["Rules"]
	added := list.missing(all, b.have.child("lifecycle")["Rules"])
	suspends := b.have["versioning"] == "Enabled" && b.differs("versioning")
	for _, v := range asList(all) {
		rule := asObject(v)
		isSame := func(other any) bool { return list.item.matches(other, rule) }
		removesItsVersions := func(v any) bool {
			other := asObject(v)
			return other["Status"] == "Enabled" && other.has("NoncurrentVersionExpiration") &&
				(strings.HasPrefix(rulePrefix(rule), rulePrefix(other)) || strings.HasPrefix(rulePrefix(other), rulePrefix(rule)))
		}
		expiring := rule.with(object{"Transitions": nil, "NoncurrentVersionTransitions": nil})
		switch {
		case !rule.has("Expiration") && !rule.has("NoncurrentVersionExpiration"):
		case slices.ContainsFunc(added, isSame):
			rules = append(rules, expiring)
		case rule.has("Expiration") && (suspends || slices.ContainsFunc(added, removesItsVersions)):
			rules = append(rules, expiring.with(object{"NoncurrentVersionExpiration": nil}))
		}
	}
	return rules
}

// checkExpiration requires a confirmation if the changes can make lifecycle rules expire a version that exists now.
func (p *planner) checkExpiration(ctx context.Context, b resource) error {
	rules := rulesToSimulate(b)
	if len(rules) == 0 {
		return nil
	}
	body := p.settings["lifecycle"].put(b.name, object{"Rules": rules}).Body
	query := admin.SimulateQuery{Bucket: b.name, At: p.store.S3.Now().AddDate(100, 0, 0), Rules: body}
	result, err := admin.SimulateLifecycle.Call(ctx, p.store.Admin, query, func(status.SimulationProgress) {
		p.store.Progress(fmt.Sprintf("simulating the lifecycle rules of %s", b.name))
	})
	var versions, size int64
	for _, a := range result.Total {
		if !slices.Contains([]string{"abort upload", "remove marker"}, a.Action) {
			versions, size = versions+a.Count, size+a.Bytes
		}
	}
	if err != nil || versions+result.Locked == 0 {
		return err
	}
	field := "lifecycle"
	if !b.differs(field) {
		field = "versioning"
	}
	note := fmt.Sprintf("after this change, lifecycle rules can delete existing versions (the simulation expires %d, with %s)", versions, status.Bytes(size))
	if result.Locked > 0 {
		note = fmt.Sprintf("%s, and %d more when their locks end", note, result.Locked)
	}
	p.annotate(b.at.in(field), note)
	p.confirmSetting(b, field, "expiration", note)
	return nil
}
