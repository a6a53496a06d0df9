package query

import (
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
)

// Condition implements policy.Keys with the condition keys of all calls. Services add the keys of their own actions.
func (c *Call) Condition(name string) []string {
	if key, is := strings.CutPrefix(name, "aws:requesttag/"); is {
		for _, t := range c.Tags() {
			if strings.EqualFold(t.Key, key) {
				return []string{t.Value}
			}
		}
		return nil
	}
	switch name {
	case "aws:sourceip":
		if c.SourceIP != "" {
			return []string{c.SourceIP}
		}
	case policy.ClaimsKey:
		return policy.Claims(c.Context)
	case "aws:securetransport":
		return []string{strconv.FormatBool(c.Secure)}
	case "aws:useragent":
		if c.UserAgent != "" {
			return []string{c.UserAgent}
		}
	case "aws:currenttime":
		return []string{c.Time.UTC().Format(time.RFC3339)}
	case "aws:epochtime":
		return []string{strconv.FormatInt(c.Time.Unix(), 10)}
	case "aws:requestedregion":
		return []string{c.Region}
	case "aws:viaawsservice", "aws:principalisawsservice":
		return []string{"false"}
	case "aws:tagkeys":
		var keys []string
		for _, t := range c.Tags() {
			keys = append(keys, t.Key)
		}
		return keys
	}
	return nil
}

// List returns a parameter that is a list: the values of prefix.1 + suffix, prefix.2 + suffix and so on, up to the
// first missing one.
func (c *Call) List(prefix, suffix string) (values []string) {
	for i := 1; ; i++ {
		v, there := c.Form[prefix+"."+strconv.Itoa(i)+suffix]
		if !there {
			return values
		}
		values = append(values, v[0])
	}
}

// Tags returns the tags in the request: Tags.member.1.Key, Tags.member.1.Value and so on.
func (c *Call) Tags() (tags []policy.Tag) {
	for i, key := range c.List("Tags.member", ".Key") {
		tags = append(tags, policy.Tag{Key: key, Value: c.Form.Get("Tags.member." + strconv.Itoa(i+1) + ".Value")})
	}
	return tags
}
