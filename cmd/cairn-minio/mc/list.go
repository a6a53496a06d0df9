package mc

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
	"cairn/storage/base/terminal"
)

const dateLayout = "2006-01-02 15:04:05 MST"

func list(c *call) error {
	return forEachArg(c.Words, func(arg string) error {
		p, err := c.parseLocation(arg)
		switch {
		case err != nil:
			return err
		case p.local():
			return c.listLocal(p)
		case p.bucket == "":
			return c.listBuckets(p)
		}
		if dir, err := c.isDir(p); err != nil {
			return err
		} else if dir {
			p = p.asDir()
		}
		return c.listObjects(p, "")
	})
}

func (c *call) listLocal(p location) error {
	info, err := os.Stat(p.key)
	switch {
	case err != nil && !strings.Contains(strings.TrimSuffix(p.key, "/"), "/"):
		return unknownAlias(strings.TrimSuffix(p.key, "/"))
	case err != nil:
		return err
	case !info.IsDir():
		return c.printFile(info)
	case c.Has("recursive"):
		return c.walk(p, c.printEntry)
	}
	entries, err := os.ReadDir(p.key)
	for _, e := range entries {
		if info, gone := e.Info(); gone == nil {
			err = cmp.Or(err, c.printFile(info))
		}
	}
	return err
}

func (c *call) printFile(info os.FileInfo) error {
	if info.IsDir() {
		return c.printEntry(client.Entry{Key: info.Name() + "/", Modified: info.ModTime()})
	}
	return c.printEntry(client.Entry{Key: info.Name(), Size: info.Size(), Modified: info.ModTime()})
}

func (c *call) listBuckets(p location) error {
	buckets, err := p.server.Buckets(c.ctx)
	for _, b := range buckets {
		if p.bucket = strings.TrimSuffix(b.Key, "/"); c.Has("recursive") {
			err = cmp.Or(err, c.listObjects(p, b.Key))
		} else {
			err = cmp.Or(err, c.printEntry(b))
		}
	}
	return err
}

// listObjects prints keys from the last slash of the prefix on, after lead.
func (c *call) listObjects(p location, lead string) error {
	dir, _ := path.Split(p.key)
	return p.server.List(c.ctx, client.Listing{Bucket: p.bucket, Prefix: p.key, Recursive: c.Has("recursive"), Versions: c.Has("versions")}, func(e client.Entry) error {
		if e.Key = lead + strings.TrimPrefix(e.Key, dir); e.Key == "" {
			return nil
		}
		return c.printEntry(e)
	})
}

// printEntry keeps the columns that scripts cut: date, time, zone, size, storage class if any, and the name last.
func (c *call) printEntry(e client.Entry) error {
	result := fields{"type": "file", "key": e.Key, "size": e.Size, "etag": strings.Trim(e.ETag, `"`)}
	if strings.HasSuffix(e.Key, "/") {
		result["type"] = "folder"
	}
	if e.Modified.IsZero() { // a common prefix
		e.Modified = time.Now()
	}
	result["lastModified"] = e.Modified
	columns := ""
	if e.Class != "" {
		result["storageClass"], columns = e.Class, e.Class+" "
	}
	if e.Version != "" {
		result["versionId"], result["isDeleteMarker"] = e.Version, e.Marker
		columns += e.Version + map[bool]string{false: " PUT ", true: " DEL "}[e.Marker]
	}
	return c.print(result, "[%s] %6s %s%s", e.Modified.Local().Format(dateLayout), formatSize(e.Size), columns, e.Key)
}

func formatSize(n int64) string {
	value, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for value >= 1024 && len(units) > 1 {
		value, units = value/1024, units[1:]
	}
	if value < 10 && n >= 1024 {
		return fmt.Sprintf("%.1f%s", value, units[0])
	}
	return fmt.Sprintf("%.0f%s", value, units[0])
}

func findObjects(c *call) error {
	p, err := c.parseInBucket(c.Words[0])
	if err != nil {
		return err
	}
	return p.server.List(c.ctx, client.Listing{Bucket: p.bucket, Prefix: p.key, Recursive: true}, func(e client.Entry) error {
		if c.Has("name") && !matches(c.Value("name"), path.Base(e.Key)) {
			return nil
		}
		found := p.alias + "/" + p.bucket + "/" + e.Key
		return c.print(fields{"key": found, "size": e.Size}, "%s", found)
	})
}

func stat(c *call) error {
	return forEachArg(c.Words, func(arg string) error {
		p, err := c.parseRemote(arg)
		if err != nil {
			return err
		}
		if p.bucket == "" {
			return c.listBuckets(p)
		}
		header, err := p.server.Head(c.ctx, p.path())
		switch {
		case err == nil && p.key != "":
			return c.printObject(path.Base(p.key), header)
		case s3client.HasStatus(err, http.StatusNotFound) && p.key == "":
			return fmt.Errorf("bucket %s does not exist", p.bucket)
		case s3client.HasStatus(err, http.StatusNotFound):
			if dir, err := c.isDir(p); err != nil || !dir {
				return cmp.Or(err, errNoObject)
			}
		case err != nil:
			return err
		}
		name := path.Base(p.path()) + "/"
		return c.print(fields{"name": name, "type": "folder"}, "Name      : %s\nType      : folder", name)
	})
}

func (c *call) printObject(name string, header http.Header) error {
	date, _ := http.ParseTime(header.Get("Last-Modified"))
	n, _ := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	etag, metadata := strings.Trim(header.Get("ETag"), `"`), map[string]string{}
	var lines strings.Builder
	for key := range header {
		if strings.HasPrefix(key, "X-Amz-Meta-") || strings.HasPrefix(key, "X-Amz-Object-Lock-") || key == "X-Amz-Server-Side-Encryption" || isContentHeader(key) {
			metadata[key] = header.Get(key)
		}
	}
	for _, key := range sortedKeys(metadata) {
		terminal.Fprintf(&lines, "\n  %s: %s", key, metadata[key])
	}
	return c.print(fields{"name": name, "lastModified": date, "size": n, "etag": etag, "type": "file", "metadata": metadata},
		"Name      : %s\nDate      : %s\nSize      : %s\nETag      : %s\nType      : file\nMetadata  :%s", name, date.Local().Format(dateLayout), formatSize(n), etag, terminal.Formatted(lines.String()))
}
