package mc

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

// xmlElement returns an XML element with content that is XML already.
func xmlElement(name string, content ...string) string {
	return "<" + name + ">" + strings.Join(content, "") + "</" + name + ">"
}

func xmlText(name, value string) string {
	var escaped strings.Builder
	_ = xml.EscapeText(&escaped, []byte(value)) // a builder takes everything
	return xmlElement(name, escaped.String())
}

func (c *call) putSetting(p location, name, document string) error {
	return p.server.Do(c.ctx, client.Request{Method: "PUT", Path: p.path(), Query: client.Map{name: ""}, Body: []byte(document)})
}

// getSetting decodes a setting of the bucket that the first argument names.
func (c *call) getSetting(name string, out any) (location, error) {
	p, err := c.parseBucket(c.Words[0])
	if err != nil {
		return p, err
	}
	return p, p.server.XML(c.ctx, client.Request{Method: "GET", Path: p.bucket, Query: client.Map{name: ""}}, out)
}

// getElement is like getSetting, for a setting that is changed and sent back.
func (c *call) getElement(name, root string) (location, *s3xml.Element, error) {
	p, data, err := c.readSetting(name)
	if err != nil {
		return p, nil, err
	}
	e, err := s3xml.ParseElement(data, root)
	return p, e, err
}

func (c *call) readSetting(name string) (location, []byte, error) {
	p, err := c.parseBucket(c.Words[0])
	if err != nil {
		return p, nil, err
	}
	data, err := p.server.Read(c.ctx, client.Request{Method: "GET", Path: p.bucket, Query: client.Map{name: ""}})
	return p, data, err
}

func (c *call) deleteSetting(p location, name string) error {
	return p.server.Do(c.ctx, client.Request{Method: "DELETE", Path: p.path(), Query: client.Map{name: ""}})
}

// clearCommand returns a command that removes a setting of a bucket.
func clearCommand(name string) func(*call) error {
	return func(c *call) error {
		p, err := c.parseBucket(c.Words[0])
		if err == nil {
			err = c.deleteSetting(p, name)
		}
		if err != nil {
			return err
		}
		return c.print(fields{"url": p.String()}, "Removed the %s setting of %s.", name, p)
	}
}

// documentCommand returns a command that prints a setting of a bucket, or the text absent for the error code missing.
func documentCommand(name, missing, absent string) func(*call) error {
	return func(c *call) error {
		_, data, err := c.readSetting(name)
		if s3client.HasCode(err, missing) {
			data, err = []byte(absent), nil
		}
		if err == nil {
			_, err = terminal.Fprintf(c.Stdout, "%s\n", terminal.Indent(string(bytes.TrimSpace(data)), ""))
		}
		return err
	}
}

// readDocument reads a file that a person wrote. It may be a pipe, as in <(echo ...).
func (c *call) readDocument(path string) (string, error) {
	from := c.Stdin
	if path != "-" && path != "/dev/stdin" {
		s, err := c.open(location{key: path})
		if err != nil {
			return "", err
		}
		defer s.Close()
		from = s
	}
	data, err := io.ReadAll(io.LimitReader(from, textfile.BytesMax+1))
	if err != nil {
		return "", err
	}
	if len(data) > textfile.BytesMax {
		return "", fmt.Errorf("%s is larger than %d MiB", path, textfile.BytesMax>>20)
	}
	return textfile.Decode(data)
}

func (c *call) putDocument(bucket, name, file string) error {
	p, err := c.parseBucket(bucket)
	if err != nil {
		return err
	}
	document, err := c.readDocument(file)
	if err == nil {
		err = c.putSetting(p, name, document)
	}
	if err != nil {
		return err
	}
	return c.print(fields{"bucket": bucket}, "Saved the %s document of %s.", name, p)
}

func setPolicy(c *call) error { return c.putDocument(c.Words[1], "policy", c.Words[0]) }

func setCORS(c *call) error { return c.putDocument(c.Words[0], "cors", c.Words[1]) }

func setAnonymous(c *call) error {
	access, err := client.ParseAccess(c.Words[0])
	if err != nil {
		return err
	}
	p, err := c.parseInBucket(strings.TrimSuffix(c.Words[1], "*"))
	if err == nil {
		err = p.server.SetAnonymous(c.ctx, p.bucket, p.key, access)
	}
	if err != nil {
		return err
	}
	return c.printAnonymous(p) // other statements may grant more than was asked for
}

func getAnonymous(c *call) error {
	p, err := c.parseInBucket(strings.TrimSuffix(c.Words[0], "*"))
	if err != nil {
		return err
	}
	return c.printAnonymous(p)
}

func (c *call) printAnonymous(p location) error {
	access, err := p.server.Anonymous(c.ctx, p.bucket, p.key)
	if err != nil {
		return err
	}
	return c.print(fields{"bucket": p.String(), "permission": access}, "Access permission for `%s` is `%s`", p, access)
}

// publicPatterns returns the location in the first argument, and the public patterns of its bucket that concern it.
func (c *call) publicPatterns() (location, map[string]client.Access, error) {
	p, err := c.parseInBucket(strings.TrimSuffix(c.Words[0], "*"))
	if err != nil {
		return p, nil, err
	}
	all, err := p.server.PublicPatterns(c.ctx, p.bucket)
	maps.DeleteFunc(all, func(pattern string, _ client.Access) bool {
		return !strings.HasPrefix(pattern, p.path()) && !matches(pattern, p.path())
	})
	return p, all, err
}

func listAnonymous(c *call) error {
	_, all, err := c.publicPatterns()
	for _, pattern := range sortedKeys(all) {
		name := map[string]string{"download": "readonly", "upload": "writeonly", "public": "readwrite"}[all[pattern].String()]
		err = cmp.Or(err, c.print(fields{"resource": pattern, "allow": name}, "%s => %s", pattern, name))
	}
	return err
}

// listLinks prints the URLs of the objects that public statements make readable.
func listLinks(c *call) error {
	p, all, err := c.publicPatterns()
	if err != nil {
		return err
	}
	return p.server.List(c.ctx, client.Listing{Bucket: p.bucket, Prefix: p.key, Recursive: c.Has("recursive")}, func(e client.Entry) error {
		for pattern, access := range all {
			if url := p.server.URL(p.bucket, e.Key); access.Read && matches(pattern, p.bucket+"/"+e.Key) {
				return c.print(fields{"url": url}, "%s", url)
			}
		}
		return nil
	})
}

func (c *call) putVersioning(p location, status string) error {
	p.key = ""
	return c.putSetting(p, "versioning", xmlElement("VersioningConfiguration", xmlText("Status", status)))
}

func setVersioning(status string) func(*call) error {
	return func(c *call) error {
		p, err := c.parseBucket(c.Words[0])
		if err == nil {
			err = c.putVersioning(p, status)
		}
		if err != nil {
			return err
		}
		return c.printVersioning(p, status)
	}
}

func getVersioning(c *call) error {
	var v struct{ Status string }
	p, err := c.getSetting("versioning", &v)
	if err != nil {
		return err
	}
	return c.printVersioning(p, v.Status)
}

func (c *call) printVersioning(p location, status string) error {
	result := fields{"url": p.String(), "versioning": fields{"status": status}}
	if status == "" {
		return c.print(result, "%s is un-versioned", p)
	}
	return c.print(result, "%s versioning is %s", p, strings.ToLower(status))
}

func setEncryption(c *call) error {
	var rule string
	switch kind := strings.ToLower(c.Words[0]); {
	case kind == "sse-s3" && len(c.Words) == 2:
		rule = xmlText("SSEAlgorithm", "AES256")
	case kind == "sse-kms" && len(c.Words) == 3:
		rule = xmlText("SSEAlgorithm", "aws:kms") + xmlText("KMSMasterKeyID", c.Words[1])
	default:
		return errors.New("specify sse-s3, or sse-kms and a key")
	}
	c.Words = c.Words[len(c.Words)-1:]
	p, err := c.parseBucket(c.Words[0])
	if err == nil {
		err = c.putSetting(p, "encryption", xmlElement("ServerSideEncryptionConfiguration", xmlElement("Rule", xmlElement("ApplyServerSideEncryptionByDefault", rule))))
	}
	if err != nil {
		return err
	}
	return getEncryption(c)
}

func getEncryption(c *call) error {
	var e struct {
		Algorithm string `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm" json:"algorithm"`
		Key       string `xml:"Rule>ApplyServerSideEncryptionByDefault>KMSMasterKeyID" json:"keyId,omitempty"`
	}
	p, err := c.getSetting("encryption", &e)
	if err != nil {
		return err
	}
	result := fields{"url": p.String(), "encryption": e}
	if e.Algorithm == "AES256" {
		return c.print(result, "Auto encryption 'sse-s3' is enabled")
	}
	return c.print(result, "Auto encryption 'sse-kms' is enabled with KeyID: %s", e.Key)
}
