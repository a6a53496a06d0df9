package miniopolicy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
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

// conditions adds the conditions of the original to a statement. It reports whether the statement remains.
func (t *translator) conditions(to *statement, s *original) bool {
	for _, operator := range keysOf(s.Condition) {
		for _, key := range keysOf(s.Condition[operator]) {
			own, known := conditionKey(key)
			values, understood := conditionValues(s.Condition[operator][key])
			next := *to
			next.Condition = to.Condition.with(operator, own, values)
			switch {
			case known && understood && to.Condition[operator][own] == nil && t.check(next) == nil:
				*to = next
				if own == "aws:SourceIp" {
					t.note("aws:SourceIp is the address of the connection in cairn, not X-Forwarded-For: check it if clients use a proxy")
				}
			case t.deny:
				t.note("cairn cannot check the condition %s on %s, so the statement denies without it", operator, key)
			default:
				t.note("cairn cannot check the condition %s on %s, so what depends on it is not allowed", operator, key)
				return false
			}
		}
	}
	return true
}

// conditionKey returns the key of cairn that has the same values as one of MinIO.
func conditionKey(key string) (own string, known bool) {
	name, _, _ := strings.Cut(key, "/")
	switch name {
	case "aws:userid":
		return "aws:username", true
	case "aws:username", "aws:SourceIp", "aws:SecureTransport", "aws:UserAgent", "aws:Referer", "aws:CurrentTime", "aws:EpochTime",
		"s3:prefix", "s3:delimiter", "s3:max-keys", "s3:versionid", "s3:authType", "s3:signatureversion", "s3:signatureAge", "s3:LocationConstraint",
		"s3:x-amz-copy-source", "s3:x-amz-metadata-directive", "s3:x-amz-storage-class", "s3:x-amz-content-sha256",
		"s3:x-amz-server-side-encryption", "s3:x-amz-server-side-encryption-customer-algorithm", "s3:x-amz-server-side-encryption-aws-kms-key-id",
		"s3:object-lock-mode", "s3:object-lock-legal-hold", "s3:object-lock-retain-until-date", "s3:object-lock-remaining-retention-days",
		"s3:ExistingObjectTag", "s3:RequestObjectTag", "s3:RequestObjectTagKeys":
		return key, true
	}
	return key, false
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
		value, ok := variables(fmt.Sprint(v))
		if !ok {
			return nil, false
		}
		values = append(values, value)
	}
	return sorted(values), true
}
