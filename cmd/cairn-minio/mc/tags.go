package mc

import (
	"errors"
	"strings"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/terminal"
)

// tagCommand returns a command that calls do for a bucket or an object, or with --recursive for many objects.
func tagCommand(do func(*call, location) error) func(*call) error {
	return func(c *call) error {
		p, err := c.parseInBucket(c.Words[0])
		switch {
		case err != nil:
			return err
		case c.Has("recursive"):
			return c.forEachObject(p, func(o location) error { return do(c, o) })
		}
		return do(c, p)
	}
}

func setTags(c *call, p location) error {
	tags, err := parseTags(c.Words[1])
	if err == nil {
		err = c.putSetting(p, "tagging", xmlElement("Tagging", string(s3xml.NewElement("TagSet", "", tags...).Encode())))
	}
	if err != nil {
		return err
	}
	return c.print(fields{"name": p.String()}, "Tags set for %s.", p)
}

func removeTags(c *call, p location) error {
	if err := c.deleteSetting(p, "tagging"); err != nil {
		return err
	}
	return c.print(fields{"name": p.String()}, "Tags removed for %s.", p)
}

func listTags(c *call, p location) error {
	var out struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	err := p.server.XML(c.ctx, client.Request{Method: "GET", Path: p.path(), Query: client.Map{"tagging": ""}}, &out)
	if s3client.HasCode(err, "NoSuchTagSet") {
		return errors.New("the bucket has no tags")
	} else if err != nil {
		return err
	}
	set := map[string]string{}
	var lines strings.Builder
	for _, tag := range out.Tags {
		set[tag.Key] = tag.Value
		terminal.Fprintf(&lines, "\n%-4s : %s", tag.Key, tag.Value)
	}
	return c.print(fields{"url": p.String(), "tagset": set}, "Name : %s%s", p, terminal.Formatted(lines.String()))
}
