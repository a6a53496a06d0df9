package mc

import (
	"errors"
	"net/http"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
)

var errNoObject = errors.New("the object does not exist")

// remove deletes only objects, never local files.
func remove(c *call) error {
	return forEachArg(c.Words, func(arg string) error {
		p, err := c.parseInBucket(arg)
		if err != nil {
			return err
		}
		l := client.Listing{Bucket: p.bucket, Prefix: p.key, Recursive: true, Versions: c.Has("versions")}
		switch {
		case (c.Has("recursive") || l.Versions) && !c.Has("force"):
			return errors.New("--recursive and --versions need --force")
		case c.Has("recursive"):
			return c.removeAll(l, p, nil)
		case p.key == "":
			return errors.New("specify an object, or use --recursive --force for all objects")
		case l.Versions:
			return c.removeAll(l, p, func(key string) bool { return key == p.key })
		}
		if _, err := p.server.Head(c.ctx, p.path()); s3client.HasStatus(err, http.StatusNotFound) {
			return errNoObject
		}
		return c.removeObject(p, "")
	})
}

// removeAll deletes the entries of a listing in the bucket of p. If selected is not nil, it chooses among them.
func (c *call) removeAll(l client.Listing, p location, selected func(key string) bool) error {
	return p.server.List(c.ctx, l, func(e client.Entry) error {
		if selected != nil && !selected(e.Key) {
			return nil
		}
		object := p
		object.key = e.Key
		return c.removeObject(object, e.Version)
	})
}

func (c *call) removeObject(p location, version string) error {
	r := client.Request{Method: "DELETE", Path: p.path()}
	if version != "" {
		r.Query = client.Map{"versionId": version}
	}
	if err := p.server.Do(c.ctx, r); err != nil {
		return err
	}
	return c.print(fields{"key": p.String()}, "Removed %s", p)
}
