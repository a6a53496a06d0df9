package mc

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"cairn/cmd/cairn-minio/client"
	"cairn/storage/base/terminal"
)

// mirrorMax limits the entries of a target that mirror keeps in memory.
const mirrorMax = 2_000_000

// source is the content of a file or an object.
type source struct {
	io.ReadCloser
	size   int64
	header client.Map // the metadata that a copy keeps
}

func isContentHeader(name string) bool {
	return slices.Contains([]string{"Content-Type", "Content-Encoding", "Content-Disposition", "Content-Language", "Cache-Control", "Expires"}, name)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (c *call) open(p location) (source, error) {
	if p.local() {
		info, err := os.Stat(p.key)
		if err != nil {
			return source{}, err
		}
		f, err := os.Open(p.key)
		return source{f, info.Size(), client.Map{"Content-Type": contentType(p.key)}}, err
	}
	if p.key == "" {
		return source{}, errors.New("specify an object, as in ALIAS/BUCKET/KEY")
	}
	body, header, err := p.server.Open(c.ctx, client.Request{Method: "GET", Path: p.path()})
	s := source{ReadCloser: body, header: client.Map{}}
	s.size, _ = strconv.ParseInt(header.Get("Content-Length"), 10, 64) // only an estimate
	for name := range header {
		if isContentHeader(name) || strings.HasPrefix(name, "X-Amz-Meta-") {
			s.header[name] = header.Get(name)
		}
	}
	return s, err
}

func contentType(name string) string {
	kind, _, _ := strings.Cut(mime.TypeByExtension(path.Ext(name)), ";") // the charset is unknown
	return cmp.Or(kind, "application/octet-stream")
}

func (c *call) write(to location, from source) error {
	if to.local() {
		if err := os.MkdirAll(filepath.Dir(to.key), 0o755); err != nil {
			return err
		}
		f, err := os.Create(to.key)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, from)
		return errors.Join(err, f.Close())
	}
	if to.key == "" {
		return errors.New("specify a bucket and a key, as in ALIAS/BUCKET/KEY")
	}
	for attribute := range strings.SplitSeq(c.Value("attr"), ";") {
		name, value, ok := strings.Cut(attribute, "=")
		if name = http.CanonicalHeaderKey(strings.TrimSpace(name)); !ok && name != "" {
			return errors.New("invalid --attr: use NAME=VALUE;NAME=VALUE")
		}
		if isContentHeader(name) || strings.HasPrefix(name, "X-Amz-") {
			from.header[name] = value
		} else if ok {
			from.header["X-Amz-Meta-"+name] = value
		}
	}
	for flag, name := range map[string]string{"storage-class": "X-Amz-Storage-Class", "tags": "X-Amz-Tagging"} {
		if c.Has(flag) {
			from.header[name] = c.Value(flag)
		}
	}
	return to.server.Put(c.ctx, to.path(), from.header, from, from.size)
}

func (c *call) transfer(from, to location) error {
	if from.local() && to.local() {
		return fmt.Errorf("neither %s nor %s begins with a known alias: define it with mc alias set", from, to)
	}
	s, err := c.open(from)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := c.write(to, s); err != nil {
		return err
	}
	return c.print(fields{"source": from.String(), "target": to.String(), "size": s.size}, "%s -> %s", from, to)
}

// transferChild copies a relative name from one directory to another.
func (c *call) transferChild(from, to location, name string) error {
	from, fromErr := from.child(name)
	to, toErr := to.child(name)
	if err := errors.Join(fromErr, toErr); err != nil {
		return err
	}
	return c.transfer(from, to)
}

func cat(c *call) error {
	return forEachArg(c.Words, func(arg string) error {
		p, err := c.parseLocation(arg)
		if err != nil {
			return err
		}
		s, err := c.open(p)
		if err != nil {
			return err
		}
		defer s.Close()
		_, err = io.Copy(c.Stdout, s)
		return err
	})
}

func pipe(c *call) error {
	to, err := c.parseInBucket(c.Words[0])
	if err != nil {
		return err
	}
	return c.write(to, source{io.NopCloser(c.Stdin), 0, client.Map{"Content-Type": contentType(to.key)}})
}

// copyLocation returns a source or target of a copy.
func (c *call) copyLocation(arg string) (location, error) {
	p, err := c.parseLocation(arg)
	if err == nil && !p.local() {
		return c.parseInBucket(arg)
	}
	return p, err
}

// copyObjects copies the content of a directory that is written with a trailing slash, and otherwise the directory.
func copyObjects(c *call) error {
	sources := c.Words[:len(c.Words)-1]
	target, err := c.copyLocation(c.Words[len(sources)])
	if err != nil {
		return err
	}
	into := len(sources) > 1 || c.Has("recursive") || strings.HasSuffix(target.key, "/")
	if !into {
		if into, err = c.isDir(target); err != nil {
			return err
		}
	}
	return forEachArg(sources, func(arg string) error {
		from, err := c.copyLocation(arg)
		if err != nil {
			return err
		}
		dir, err := c.isDir(from)
		if err != nil {
			return err
		}
		if dir && !c.Has("recursive") {
			return errors.New("copying a directory needs --recursive")
		}
		to, name := target, path.Base(arg)
		if from.local() {
			absolute, err := filepath.Abs(arg)
			if err != nil {
				return err
			}
			name = filepath.Base(absolute)
		}
		if into && !strings.HasSuffix(arg, "/") {
			if to, err = target.child(name); err != nil {
				return err
			}
		}
		if !dir {
			return c.transfer(from, to)
		}
		if from.contains(to) {
			return errors.New("the target is inside the source")
		}
		return c.walk(from, func(e client.Entry) error { return c.transferChild(from, to, e.Key) })
	})
}

// contains reports whether a copy from p to other would find its own results.
func (p location) contains(other location) bool {
	return !p.local() && p.server == other.server && p.bucket == other.bucket && strings.HasPrefix(other.asDir().key, p.asDir().key)
}

// matches reports whether a name matches a pattern, in which * also matches slashes.
func matches(pattern, name string) bool {
	matched, _ := regexp.MatchString("(?s)^"+strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(pattern))+"$", name)
	return matched
}

// mirror copies what the target lacks. It deletes only after the whole source was read and copied without an error.
func mirror(c *call) error {
	from, fromErr := c.copyLocation(c.Words[0])
	to, toErr := c.copyLocation(c.Words[1])
	if err := errors.Join(fromErr, toErr); err != nil {
		return err
	}
	if dir, err := c.isDir(from); err != nil || !dir {
		return cmp.Or(err, fmt.Errorf("%s is not a directory, a bucket or a prefix of keys", from))
	}
	if from.contains(to) || c.Has("remove") && to.contains(from) {
		return errors.New("source and target overlap")
	}
	excluded := func(key string) bool {
		return slices.ContainsFunc(c.Values("exclude"), func(pattern string) bool { return matches(pattern, key) })
	}
	extra := map[string]client.Entry{}
	err := c.walk(to, func(e client.Entry) error {
		if len(extra) == mirrorMax {
			return fmt.Errorf("the target has more than %d entries: mirror its prefixes one by one", mirrorMax)
		}
		if !excluded(e.Key) {
			extra[e.Key] = e
		}
		return nil
	})
	if _, missing := os.Stat(to.key); err != nil && !(to.local() && errors.Is(missing, os.ErrNotExist)) {
		return err
	}
	err = c.walk(from, func(e client.Entry) error {
		old, exists := extra[e.Key]
		delete(extra, e.Key)
		switch {
		case excluded(e.Key):
			return nil
		case !exists, c.Has("overwrite") && (old.Size != e.Size || e.Modified.After(old.Modified)):
			return c.transferChild(from, to, e.Key)
		case old.Size != e.Size:
			terminal.Fprintf(c.Stderr, "mc: %s differs and is kept; --overwrite replaces it\n", e.Key)
		}
		return nil
	})
	if err != nil || !c.Has("remove") {
		return err
	}
	return forEachArg(sortedKeys(extra), func(key string) error { return c.removeExtra(to, key) })
}

func (c *call) removeExtra(dir location, key string) error {
	p, err := dir.child(key)
	switch {
	case err != nil:
		return err
	case p.local():
		return os.Remove(p.key)
	}
	return c.removeObject(p, "")
}
