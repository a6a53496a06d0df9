package settings

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/client"
	"cairn/server/replication/site"
)

const (
	probedPrefixesMax = 20 // of one policy
	// Several objects are read for each prefix, because the ACL of one may make it public without the policy.
	probedObjects = 3
	absentKey     = "cairn-import-test"
)

// policyStatement is a statement of a bucket policy, as far as it shows what is public.
type policyStatement struct {
	Effect                            string
	Principal, NotPrincipal, Resource json.RawMessage
}

func (s *policyStatement) admitsEveryone() bool {
	return s.Effect == "Allow" && (s.NotPrincipal != nil || bytes.Contains(s.Principal, []byte(`"*"`)))
}

// listOf decodes an element of a policy that is a list, or one value without its list.
func listOf[T any](element json.RawMessage) (list []T) {
	if json.Unmarshal(element, &list) == nil {
		return list
	}
	var one T
	if json.Unmarshal(element, &one) != nil {
		return nil
	}
	return []T{one}
}

// parsePolicy returns a policy of the bucket, or nil if cairn would reject it.
func (b *bucketImport) parsePolicy(doc []byte) *policy.Policy {
	parsed, err := policy.Parse(doc, policy.Bucket{Name: b.name, Principal: func(string) bool { return true }})
	if err != nil {
		return nil
	}
	return parsed
}

// limitToHonored removes the grants to everyone from a public policy, unless the old store honors them.
func (b *bucketImport) limitToHonored(ctx context.Context, c change) (change, error) {
	parsed := b.parsePolicy(c.doc)
	if parsed == nil || !parsed.Public() {
		return c, nil
	}
	rest, prefixes, err := splitPolicy(c.doc)
	if err != nil {
		return change{}, err
	}
	private := change{differences: slices.Clone(c.differences)}
	if p := b.parsePolicy(rest); p != nil && !p.Public() {
		private.doc = rest
	}
	probes, err := b.policyProbes(ctx, parsed, prefixes)
	if err != nil {
		return change{}, err
	}
	return b.ifHonored(ctx, "policy", c, private, probes)
}

// splitPolicy returns a policy without its grants to everyone, or nil if nothing remains. prefixes are the beginnings of
// the keys to which these grants apply.
func splitPolicy(doc []byte) (rest []byte, prefixes []string, err error) {
	var elements map[string]json.RawMessage
	if err := json.Unmarshal(doc, &elements); err != nil {
		return nil, nil, err
	}
	var kept []json.RawMessage
	prefixes = []string{""}
	for _, text := range listOf[json.RawMessage](elements["Statement"]) {
		var s policyStatement
		if err := json.Unmarshal(text, &s); err != nil {
			return nil, nil, err
		}
		if !s.admitsEveryone() {
			kept = append(kept, text)
			continue
		}
		for _, arn := range listOf[string](s.Resource) {
			_, pattern, _ := strings.Cut(arn, "/")
			if i := strings.IndexAny(pattern, "*?$"); i >= 0 {
				pattern = pattern[:i]
			}
			if !slices.Contains(prefixes, pattern) && len(prefixes) < probedPrefixesMax {
				prefixes = append(prefixes, pattern)
			}
		}
	}
	if len(kept) == 0 {
		return nil, prefixes, nil
	}
	if elements["Statement"], err = json.Marshal(kept); err != nil {
		return nil, nil, err
	}
	rest, err = json.Marshal(elements)
	return rest, prefixes, err
}

// probeKeys are the condition keys of a probe.
type probeKeys map[string][]string

// Condition implements policy.Keys.
func (k probeKeys) Condition(name string) []string { return k[name] }

// policyProbes returns listings and reads of objects with these prefixes that a policy allows without credentials.
func (b *bucketImport) policyProbes(ctx context.Context, p *policy.Policy, prefixes []string) (probes []*site.Request, err error) {
	secure := []string{strconv.FormatBool(strings.HasPrefix(b.link.Site.Endpoint, "https:"))}
	allows := func(action, key string, keys probeKeys) bool {
		keys["aws:securetransport"] = secure
		keys["aws:principaltype"] = []string{"Anonymous"} // every statement of a translated policy asks for it
		return policy.Decide(nil, b.cfg.Account, p, &policy.Request{Action: action, Bucket: b.name, Key: key, Keys: keys}).Allowed
	}
	for _, prefix := range prefixes {
		if allows("s3:ListBucket", "", probeKeys{"s3:prefix": {prefix}}) {
			b.policyLists = true
			probes = append(probes, &site.Request{Query: client.ListQuery{Prefix: prefix, MaxKeys: 1}.Encode()})
		}
		keys, err := b.firstKeys(ctx, prefix)
		if err != nil {
			return nil, err
		}
		if len(keys) == 0 && b.product == MinIO { // unlike AWS, it says NoSuchKey to all who may read, so a denial is a proxy's
			keys = []string{prefix + absentKey}
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return !allows("s3:GetObject", key, probeKeys{}) })
		for _, key := range keys[:min(len(keys), probedObjects)] {
			probes = append(probes, &site.Request{Key: key, Header: http.Header{"Range": {"bytes=0-0"}}})
		}
	}
	return probes, nil
}

// firstKeys returns the keys on the first page of a listing in the old store, or none if that rejects the listing.
func (b *bucketImport) firstKeys(ctx context.Context, prefix string) (keys []string, err error) {
	q := client.ListQuery{Prefix: prefix}
	_, body, err := b.link.Do(ctx, &site.Request{Method: http.MethodGet, Bucket: b.name, Query: q.Encode()}, documentBytesMax)
	if e := client.AsError(err); err != nil && (e == nil || e.Temporary()) {
		return nil, fmt.Errorf("cannot list bucket %s in the old store: %w", b.name, err)
	}
	var doc client.ListResult
	if err != nil || xml.Unmarshal(body, &doc) != nil {
		return nil, nil
	}
	page, _ := doc.Page(q) // a malformed listing has no entries, and the copy reports it
	for _, e := range page.Entries {
		keys = append(keys, e.Key)
	}
	return keys, nil
}
