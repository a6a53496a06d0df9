package mc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
)

// location is an argument that names a server, a bucket, a key or prefix, or a local path.
type location struct {
	server             *client.Client // nil: key is a local path
	alias, bucket, key string
}

func (p location) local() bool { return p.server == nil }

// path is the path of requests.
func (p location) path() string {
	if p.key == "" {
		return p.bucket
	}
	return p.bucket + "/" + p.key
}

func (p location) String() string {
	if p.local() {
		return p.key
	}
	return p.alias + "/" + p.path()
}

// parseLocation takes an argument for a local path if it does not begin with an alias. A relative path whose first
// directory does not exist is an error: writing there would hide a failed "alias set".
func (c *call) parseLocation(arg string) (location, error) {
	name, rest, nested := strings.Cut(arg, "/")
	if arg == "" {
		return location{}, errors.New("empty argument: is a variable not set?")
	}
	if name == "" || name == "." || name == ".." {
		return location{key: arg}, nil
	}
	server := c.clients[name]
	if server == nil {
		a, err := c.lookupAlias(name)
		if err != nil {
			return location{}, err
		}
		if a.URL == "" {
			if _, err := os.Stat(name); nested && rest != "" && err != nil {
				return location{}, unknownAlias(name)
			}
			return location{key: arg}, nil
		}
		if server, err = c.connect(name, a); err != nil {
			return location{}, err
		}
	}
	bucket, key, _ := strings.Cut(rest, "/")
	if bucket == "" && key != "" {
		return location{}, errors.New("the bucket's name is empty: is a variable not set?")
	}
	return location{server, name, bucket, key}, nil
}

// parseRemote is like parseLocation, but requires an alias.
func (c *call) parseRemote(arg string) (location, error) {
	p, err := c.parseLocation(arg)
	if err == nil && p.local() {
		name, _, _ := strings.Cut(arg, "/")
		err = unknownAlias(name)
	}
	return p, err
}

// parseInBucket is like parseRemote, but requires a bucket.
func (c *call) parseInBucket(arg string) (location, error) {
	p, err := c.parseRemote(arg)
	if err == nil && p.bucket == "" {
		err = errors.New("specify a bucket, as in ALIAS/BUCKET")
	}
	return p, err
}

// parseBucket is like parseInBucket, but rejects a key.
func (c *call) parseBucket(arg string) (location, error) {
	p, err := c.parseInBucket(arg)
	if err == nil && p.key != "" {
		err = errors.New("specify a bucket without a key, as in ALIAS/BUCKET")
	}
	return p, err
}

// asDir returns the location with a trailing slash.
func (p location) asDir() location {
	if p.key != "" && !strings.HasSuffix(p.key, "/") {
		p.key += "/"
	}
	return p
}

// child returns the location of a relative name in a directory. Keys come from a server, so they may not leave a local
// directory.
func (p location) child(name string) (location, error) {
	if p.local() && !filepath.IsLocal(name) {
		return location{}, fmt.Errorf("key %q would be outside directory %s", name, p)
	}
	p.key = p.asDir().key + name
	return p, nil
}

// isDir reports whether the location is a bucket, a directory, or a prefix of keys up to a slash.
func (c *call) isDir(p location) (bool, error) {
	if p.local() {
		info, err := os.Stat(p.key)
		return err == nil && info.IsDir(), nil
	}
	if p.key == "" {
		return true, nil
	}
	err := p.server.List(c.ctx, client.Listing{Bucket: p.bucket, Prefix: p.asDir().key}, func(client.Entry) error { return fs.SkipAll })
	if errors.Is(err, fs.SkipAll) {
		return true, nil
	}
	if s3client.HasCode(err, "AccessDenied") { // a user may be allowed to write, but not to list
		return false, nil
	}
	return false, err
}

// walk visits all files or objects below a directory, with keys relative to it.
func (c *call) walk(dir location, visit func(client.Entry) error) error {
	dir = dir.asDir()
	if !dir.local() {
		return dir.server.List(c.ctx, client.Listing{Bucket: dir.bucket, Prefix: dir.key, Recursive: true}, func(e client.Entry) error {
			if e.Key = strings.TrimPrefix(e.Key, dir.key); e.Key == "" || strings.HasSuffix(e.Key, "/") && e.Size == 0 {
				return nil // it only marks a directory
			}
			return visit(e)
		})
	}
	return filepath.WalkDir(dir.key, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(path) // follows links to files, as in a mounted ConfigMap
		if err != nil || !info.Mode().IsRegular() {
			return err
		}
		name, err := filepath.Rel(dir.key, path)
		if err != nil {
			return err
		}
		return visit(client.Entry{Key: filepath.ToSlash(name), Size: info.Size(), Modified: info.ModTime()})
	})
}
