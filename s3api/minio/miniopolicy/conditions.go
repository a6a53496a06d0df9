package miniopolicy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/s3api/auth/policy"
)

// conditions contains the values by operator and key.
type conditions map[string]map[string][]string

// with returns a copy that has one more condition.
func (c conditions) with(operator, key string, values []string) conditions {
	out := conditions{operator: {}}
	for name, keys := range c {
		out[name] = maps.Clone(keys)
	}
	out[operator][key] = values
	return out
}

// keyMapping is what a condition key of MinIO contains in the requests for some actions. If key and values are empty,
// the requests do not have it.
type keyMapping struct {
	actions []string // of cairn; nil: all others
	key     string   // of cairn, with the same values
	blank   bool     // where cairn has no value, MinIO has an empty one
	preset  string   // cairn has this value in some requests for which MinIO has none
	values  []string // instead of key: it is the same in all requests
	unknown bool     // cairn cannot find it out
}

// Actions of cairn whose requests have the same condition keys.
const (
	readActions     = "GetObject GetObjectVersion"
	listActions     = "ListBucket ListBucketVersions"
	readTagActions  = readActions + " GetObjectTagging GetObjectVersionTagging DeleteObjectTagging DeleteObjectVersionTagging"
	writeTagActions = "PutObject PutObjectTagging PutObjectVersionTagging"
	lockActions     = "PutObjectRetention PutObjectLegalHold BypassGovernanceRetention"
	versionActions  = "GetObjectVersion GetObjectVersionAcl GetObjectVersionAttributes GetObjectVersionTagging PutObjectVersionAcl PutObjectVersionTagging " +
		"DeleteObjectVersion DeleteObjectVersionTagging"
)

// keyMappings returns the meanings of a key. The last one is for all other actions. caveat is a difference that
// remains. It assumes that a request has no headers or parameters without an effect, with which a client of MinIO can
// meet conditions.
func (t *translator) keyMappings(operator, key string) (list []keyMapping, caveat string) {
	same := func(actions string) keyMapping { return keyMapping{actions: prefixActions(actions), key: key} }
	unknown := func(actions string) keyMapping { return keyMapping{actions: prefixActions(actions), unknown: true} }
	absent, empty := keyMapping{}, keyMapping{values: []string{""}}
	switch name, tag, _ := strings.Cut(key, "/"); name {
	case "aws:userid", "aws:username", "s3:authType", "s3:signatureversion":
		if t.bucket != "" {
			return []keyMapping{empty}, ""
		}
		return []keyMapping{{key: strings.Replace(key, "userid", "username", 1)}}, ""
	case "aws:SourceIp":
		return []keyMapping{{key: key}}, "aws:SourceIp is the address of the connection in cairn, not X-Forwarded-For: set --trusted-proxies if clients use a proxy"
	case "aws:SecureTransport", "aws:CurrentTime", "aws:EpochTime", "s3:signatureAge":
		return []keyMapping{{key: key}}, ""
	case "aws:UserAgent", "aws:Referer":
		return []keyMapping{{key: key, blank: true}}, ""
	case "s3:x-amz-content-sha256":
		return []keyMapping{
			unknown("GetBucketObjectLockConfiguration PutBucketObjectLockConfiguration"),
			{key: key, preset: "UNSIGNED-PAYLOAD"},
		}, ""
	case "s3:prefix", "s3:delimiter":
		ofBuckets := keyMapping{actions: []string{listBuckets}, values: []string{map[string]string{"s3:delimiter": "/"}[key]}}
		return []keyMapping{same(listActions), unknown("ListBucketMultipartUploads"), ofBuckets, absent}, ""
	case "s3:max-keys":
		return []keyMapping{{actions: prefixActions(listActions), key: key, preset: "1000"}, absent}, ""
	case "s3:versionid":
		return []keyMapping{{actions: prefixActions(versionActions), key: key, blank: true}, unknown(lockActions + " GetObjectRetention GetObjectLegalHold RestoreObject PutObject"), empty},
			"cairn also checks s3:versionid for each object of DeleteObjects"
	case "s3:ExistingObjectTag", "s3:RequestObjectTag": // MinIO has one set of tags for both
		return []keyMapping{{actions: prefixActions(readTagActions), key: "s3:ExistingObjectTag/" + tag}, {actions: prefixActions(writeTagActions), key: "s3:RequestObjectTag/" + tag}, unknown(lockActions), absent},
			"cairn ignores the case of tag names, and also checks the tags of an object to copy it or to read its attributes"
	case "s3:RequestObjectTagKeys":
		return []keyMapping{same(writeTagActions), unknown(readTagActions + " " + lockActions), absent}, ""
	case "s3:x-amz-copy-source":
		if operator != "Null" { // MinIO has the header as the client has encoded it
			return []keyMapping{unknown(readActions + " PutObject"), absent}, ""
		}
		return []keyMapping{same("PutObject"), unknown(readActions), absent}, ""
	case "s3:x-amz-metadata-directive", "s3:x-amz-server-side-encryption-customer-algorithm":
		return []keyMapping{same("PutObject"), unknown(readActions), absent}, ""
	case "s3:x-amz-storage-class", "s3:x-amz-server-side-encryption", "s3:x-amz-server-side-encryption-aws-kms-key-id":
		return []keyMapping{same("PutObject"), unknown(lockActions), absent}, ""
	case "s3:object-lock-mode", "s3:object-lock-retain-until-date":
		return []keyMapping{same("PutObject PutObjectRetention"), unknown("PutObjectLegalHold BypassGovernanceRetention"), absent}, ""
	case "s3:object-lock-remaining-retention-days":
		return []keyMapping{same("PutObjectRetention"), unknown("BypassGovernanceRetention"), absent}, "cairn also checks " + key + " for the retention of an upload"
	case "s3:object-lock-legal-hold":
		return []keyMapping{same("PutObject"), unknown(lockActions), absent}, ""
	}
	return []keyMapping{unknown("")}, ""
}

// translateOperator returns the operator of cairn that has the same results as one of MinIO.
func translateOperator(operator string) string {
	qualifier, name, qualified := strings.Cut(operator, ":")
	if !qualified {
		qualifier, name = "", operator
	}
	switch {
	case name == "NumericNotEquals", name == "DateNotEquals": // not met without a value
		return "ForAnyValue:" + name
	case name == "BinaryEquals": // MinIO decodes the values
		return ""
	case !strings.HasPrefix(name, "String"):
		return name
	case !strings.HasPrefix(name, "StringNot"):
		return operator
	case qualifier == "ForAllValues": // MinIO negates the result for all values, not that for each
		return "ForAnyValue:" + name
	}
	return name
}

// constantKeys is the value of every condition key.
type constantKeys []string

// Condition implements policy.Keys.
func (g constantKeys) Condition(string) []string { return g }

// condition is a condition of MinIO with the operator of cairn.
type condition struct {
	operator string
	values   []string
}

// isMet reports whether the condition holds for the values of a request. valid is false if cairn rejects it.
func (c condition) isMet(got ...string) (met, valid bool) {
	s := statement{Effect: "Allow", Action: []string{"s3:*"}, Resource: []string{"*"}, Condition: conditions{c.operator: {"aws:Referer": c.values}}}
	p, err := policy.ParseIdentity([]byte(encode([]statement{s})))
	if err != nil {
		return false, false
	}
	id := &policy.Identity{Account: "account", ARN: "user", Name: "user", Policies: []*policy.Policy{p}}
	return policy.Decide(id, id.Account, nil, &policy.Request{Action: "s3:GetObject", Bucket: "bucket", Keys: constantKeys(got)}).Allowed, true
}

// conditions returns a statement with the conditions of the original. It is split where its actions need different
// ones.
func (t *translator) conditions(whole statement, s *minioStatement) []statement {
	list := []statement{whole}
	for _, operator := range keysOf(s.Condition) {
		for _, key := range keysOf(s.Condition[operator]) {
			values, understood := conditionValues(s.Condition[operator][key])
			c := condition{translateOperator(operator), values}
			meanings, caveat := t.keyMappings(operator, key)
			if _, valid := c.isMet(); !understood || !valid {
				meanings = []keyMapping{{unknown: true}}
			} else if caveat != "" {
				t.note("%s", caveat)
			}
			var next []statement
			for _, rest := range list {
				for _, m := range meanings {
					var part statement
					part, rest = rest.split(m.actions)
					part = t.dropInapplicableActions(part)
					if part.hasActions() && t.restrict(&part, c, m, fmt.Sprintf("the condition %s on %s", operator, key)) {
						next = append(next, part)
					}
				}
			}
			list = next
		}
	}
	return list
}

// restrict adds a condition to a statement. It reports whether the statement remains.
func (t *translator) restrict(to *statement, c condition, m keyMapping, what string) bool {
	add := func(operator string, values ...string) {
		old := to.Condition[operator][m.key]
		m.unknown = m.unknown || old != nil && !slices.Equal(old, values)
		to.Condition = to.Condition.with(operator, m.key, values)
	}
	before := to.Condition
	without, _ := c.isMet()
	switch blank, _ := c.isMet(""); {
	case m.unknown:
	case m.key == "":
		met, _ := c.isMet(m.values...)
		// The decision about the whole list of buckets has no values.
		if !slices.Equal(m.actions, []string{listBuckets}) || to.ofEachBucket || met == without {
			return met
		}
		if m.unknown = !to.ofList; !m.unknown {
			return without
		}
	case m.blank && c.operator == "Null":
		return blank
	case m.blank && blank && !without:
		add(c.operator+"IfExists", c.values...)
	case m.blank && !blank && without:
		add(c.operator, c.values...)
		add("Null", "false")
	default:
		add(c.operator, c.values...)
		if preset, _ := c.isMet(m.preset); m.preset != "" && preset != without {
			t.note("cairn takes a missing %s for %s, so %s allows less", m.key, m.preset, what)
			if m.unknown = m.unknown || t.deny && without; !t.deny && preset {
				add("StringNotEquals", m.preset)
			}
		}
	}
	if !m.unknown && t.check(*to) == nil {
		return true
	}
	if to.Condition = before; m.actions != nil {
		what += " for " + strings.Join(to.Action, ", ")
	}
	if t.deny {
		t.note("cairn cannot check %s, so the statement denies without it", what)
	} else {
		t.note("cairn cannot check %s, so what depends on it is not allowed", what)
	}
	return t.deny
}

func conditionValues(text json.RawMessage) (values []string, understood bool) {
	var one any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&one) != nil {
		return nil, false
	}
	list, is := one.([]any)
	if !is {
		list = []any{one}
	}
	for _, v := range list {
		switch v.(type) {
		case string, bool, json.Number:
		default:
			return nil, false
		}
		value, ok := translateVariables(fmt.Sprint(v))
		if !ok {
			return nil, false
		}
		values = append(values, value)
	}
	return sorted(values), true
}
