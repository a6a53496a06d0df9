package client

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	s3client "cairn/s3api/client"
)

// Access is what clients without keys may do.
type Access struct{ Read, Write bool }

// ParseAccess returns the access for one of the names that scripts use.
func ParseAccess(name string) (Access, error) {
	switch name {
	case "none", "private":
		return Access{}, nil
	case "download":
		return Access{Read: true}, nil
	case "upload":
		return Access{Write: true}, nil
	case "public":
		return Access{Read: true, Write: true}, nil
	}
	return Access{}, fmt.Errorf("unknown permission %q: use private, download, upload or public", name)
}

func (a Access) String() string {
	return map[Access]string{{}: "private", {Read: true}: "download", {Write: true}: "upload", {Read: true, Write: true}: "public"}[a]
}

// statement keeps every field of a policy statement, so that the statements of others survive a change.
type statement map[string]any

type policy struct {
	Version   string
	ID        string `json:"Id,omitempty"`
	Statement []statement
}

// stringList returns a value of a policy that is a string or a list of strings.
func stringList(value any) (all []string) {
	switch v := value.(type) {
	case string:
		return []string{v}
	case []any:
		for _, e := range v {
			all = append(all, stringList(e)...)
		}
	}
	return all
}

func field(value any, name string) any {
	object, _ := value.(map[string]any)
	return object[name]
}

// isPublic reports whether the statement allows something for everyone.
func (s statement) isPublic() bool {
	return s["Effect"] == "Allow" && (s["Principal"] == "*" || slices.Contains(stringList(field(s["Principal"], "AWS")), "*"))
}

func (c *Client) policy(ctx context.Context, bucket string) (policy, error) {
	p := policy{Version: "2012-10-17"}
	data, err := c.Read(ctx, Request{Method: "GET", Path: bucket, Query: Map{"policy": ""}})
	if s3client.HasCode(err, "NoSuchBucketPolicy") {
		return p, nil
	} else if err != nil {
		return p, err
	}
	if json.Unmarshal(data, &p) == nil {
		return p, nil
	}
	var single struct{ Statement statement }
	err = json.Unmarshal(data, &single)
	p.Statement = []statement{single.Statement}
	return p, err
}

const arnPrefix = "arn:aws:s3:::"

// Anonymous returns the name of the access to the keys with a prefix, or "custom" if the policy has other public
// statements for the bucket.
func (c *Client) Anonymous(ctx context.Context, bucket, prefix string) (string, error) {
	p, err := c.policy(ctx, bucket)
	var a Access
	custom := false
	for _, s := range p.Statement {
		if !s.isPublic() {
			continue
		}
		custom = custom || prefix == ""
		for _, resource := range stringList(s["Resource"]) {
			if start, wild := strings.CutSuffix(resource, "*"); !wild || !strings.HasPrefix(arnPrefix+bucket+"/"+prefix, start) {
				continue
			}
			custom, a = true, s.addAccess(a)
		}
	}
	if a == (Access{}) && custom {
		return "custom", err
	}
	return a.String(), err
}

// PublicPatterns returns the patterns of keys in a bucket's public statements, as BUCKET/PREFIX*, with their access.
func (c *Client) PublicPatterns(ctx context.Context, bucket string) (map[string]Access, error) {
	p, err := c.policy(ctx, bucket)
	all := map[string]Access{}
	for _, s := range p.Statement {
		for _, resource := range stringList(s["Resource"]) {
			pattern := strings.TrimPrefix(resource, arnPrefix)
			if a := s.addAccess(all[pattern]); s.isPublic() && strings.Contains(pattern, "/") && a != (Access{}) {
				all[pattern] = a
			}
		}
	}
	return all, err
}

// addAccess returns a with what the statement allows without a condition.
func (s statement) addAccess(a Access) Access {
	if s["Condition"] == nil {
		actions := stringList(s["Action"])
		all := slices.Contains(actions, "s3:*") || slices.Contains(actions, "*")
		a.Read = a.Read || all || slices.Contains(actions, "s3:GetObject")
		a.Write = a.Write || all || slices.Contains(actions, "s3:PutObject")
	}
	return a
}

// SetAnonymous replaces the public statements for the keys with a prefix, and keeps all others.
func (c *Client) SetAnonymous(ctx context.Context, bucket, prefix string, a Access) error {
	p, err := c.policy(ctx, bucket)
	if err != nil {
		return err
	}
	var kept []statement
	located := false
	for _, s := range p.Statement {
		if s.onlyGetsLocation() {
			located = true
		} else if s = s.without(bucket, prefix); s != nil {
			kept = append(kept, s)
		}
	}
	if a != (Access{}) || located && slices.ContainsFunc(kept, statement.isPublic) {
		kept = append(kept, allow(bucket, getLocationAction))
	}
	if p.Statement = append(kept, grants(bucket, prefix, a)...); len(p.Statement) == 0 {
		return c.Do(ctx, Request{Method: "DELETE", Path: bucket, Query: Map{"policy": ""}})
	}
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return c.Do(ctx, Request{Method: "PUT", Path: bucket, Query: Map{"policy": ""}, Body: body})
}

// without returns the statement without its public grants for exactly this prefix, or nil if nothing remains.
func (s statement) without(bucket, prefix string) statement {
	if !s.isPublic() || s["Resource"] == nil {
		return s
	}
	s = maps.Clone(s)
	if listed := stringList(field(field(s["Condition"], "StringEquals"), "s3:prefix")); prefix != "" && slices.Contains(listed, prefix) {
		if listed = slices.DeleteFunc(listed, func(p string) bool { return p == prefix }); len(listed) == 0 {
			return nil
		}
		field(s["Condition"], "StringEquals").(map[string]any)["s3:prefix"] = listed
		return s
	}
	resources := slices.DeleteFunc(stringList(s["Resource"]), func(r string) bool {
		return r == arnPrefix+bucket+"/"+prefix+"*" || r == arnPrefix+bucket && prefix == "" && s["Condition"] == nil
	})
	if s["Resource"] = resources; len(resources) == 0 {
		return nil
	}
	return s
}

const getLocationAction = "s3:GetBucketLocation" // some SDKs send it before any other request

func (s statement) onlyGetsLocation() bool {
	return s.isPublic() && slices.Equal(stringList(s["Action"]), []string{getLocationAction})
}

func allow(resource string, actions ...string) statement {
	return statement{"Effect": "Allow", "Principal": map[string]any{"AWS": []string{"*"}}, "Action": actions, "Resource": []string{arnPrefix + resource}}
}

func grants(bucket, prefix string, a Access) (all []statement) {
	if a.Read {
		listing := allow(bucket, "s3:ListBucket")
		if prefix != "" {
			listing["Condition"] = map[string]Map{"StringEquals": {"s3:prefix": prefix}}
		}
		all = append(all, listing, allow(bucket+"/"+prefix+"*", "s3:GetObject"))
	}
	if a.Write {
		all = append(all, allow(bucket+"/"+prefix+"*", "s3:AbortMultipartUpload", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:PutObject"))
	}
	if a.Write && prefix == "" {
		all = append(all, allow(bucket, "s3:ListBucketMultipartUploads"))
	}
	return all
}
