package mc

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
	"cairn/storage/terminal"
	"cairn/storage/textfile"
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

func getPolicy(c *call) error {
	p, err := c.parseBucket(c.Words[0])
	if err != nil {
		return err
	}
	data, err := p.server.Read(c.ctx, client.Request{Method: "GET", Path: p.bucket, Query: client.Map{"policy": ""}})
	if s3client.HasCode(err, "NoSuchBucketPolicy") {
		data, err = []byte("{}"), nil
	}
	if err == nil {
		_, err = terminal.Fprintf(c.Stdout, "%s\n", terminal.Indent(string(bytes.TrimSpace(data)), ""))
	}
	return err
}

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
	return c.print(fields{"bucket": p.String(), "permission": access}, "Anonymous access to %s: %s", p, access)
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
	return c.print(fields{"url": p.String(), "versioning": fields{"status": status}}, "%s: versioning is %s", p, cmp.Or(strings.ToLower(status), "off"))
}

func setRetention(c *call) error {
	mode := strings.ToUpper(c.Words[0])
	validity := regexp.MustCompile(`^([1-9]\d{0,4})([dy])$`).FindStringSubmatch(strings.ToLower(c.Words[1]))
	if mode != "GOVERNANCE" && mode != "COMPLIANCE" || validity == nil {
		return errors.New("specify governance or compliance, and then days or years, as in 30d or 1y")
	}
	p, err := c.parseInBucket(c.Words[2])
	switch {
	case err != nil:
		return err
	case c.Has("default") && p.key != "":
		return errors.New("--default applies to a whole bucket: remove the key")
	case c.Has("default"):
		period := xmlText(map[string]string{"d": "Days", "y": "Years"}[validity[2]], validity[1])
		err = c.putSetting(p, "object-lock", xmlElement("ObjectLockConfiguration", xmlText("ObjectLockEnabled", "Enabled"),
			xmlElement("Rule", xmlElement("DefaultRetention", xmlText("Mode", mode), period))))
	default:
		n, _ := strconv.Atoi(validity[1]) // digits only
		until := time.Now().UTC().AddDate(0, 0, n)
		if validity[2] == "y" {
			until = time.Now().UTC().AddDate(n, 0, 0)
		}
		err = c.retainObjects(p, xmlElement("Retention", xmlText("Mode", mode), xmlText("RetainUntilDate", until.Format(time.RFC3339))))
	}
	if err != nil {
		return err
	}
	return c.print(fields{"mode": mode, "validity": validity[0]}, "Retention of %s: %s for %s", p, mode, validity[0])
}

func (c *call) retainObjects(p location, document string) error {
	retain := func(e client.Entry) error {
		r := client.Request{Method: "PUT", Path: p.bucket + "/" + e.Key, Query: client.Map{"retention": ""}, Body: []byte(document)}
		if c.Has("bypass") {
			r.Header = client.Map{"X-Amz-Bypass-Governance-Retention": "true"}
		}
		return p.server.Do(c.ctx, r)
	}
	if c.Has("recursive") {
		return p.server.List(c.ctx, client.Listing{Bucket: p.bucket, Prefix: p.key, Recursive: true}, retain)
	}
	if p.key == "" {
		return errors.New("specify an object, --recursive for all objects, or --default for future objects")
	}
	return retain(client.Entry{Key: p.key})
}

func getRetention(c *call) error {
	var lock struct {
		Default struct{ Mode, Days, Years string } `xml:"Rule>DefaultRetention"`
	}
	p, err := c.getSetting("object-lock", &lock)
	if err != nil {
		return err
	}
	validity := lock.Default.Days + "d"
	switch {
	case lock.Default.Mode == "":
		return c.print(nil, "%s has no default retention.", p)
	case lock.Default.Years != "":
		validity = lock.Default.Years + "y"
	}
	return c.print(fields{"mode": lock.Default.Mode, "validity": validity}, "Retention of %s: %s for %s", p, lock.Default.Mode, validity)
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
		Algorithm string `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
	}
	p, err := c.getSetting("encryption", &e)
	if err != nil {
		return err
	}
	kind := map[bool]string{true: "sse-s3", false: "sse-kms"}[e.Algorithm == "AES256"]
	return c.print(fields{"encryption": fields{"algorithm": e.Algorithm}}, "Encryption of %s: %s", p, kind)
}

// rules keeps each lifecycle rule as it was written.
type rules struct {
	Rule []struct {
		ID  string
		XML string `xml:",innerxml"`
	}
}

// addRule replaces a rule with the same ID.
func addRule(c *call) error {
	actions := ""
	if c.Has("expire-days") {
		actions += xmlText("Days", c.Value("expire-days"))
	}
	if c.Has("expire-delete-marker") {
		actions += xmlText("ExpiredObjectDeleteMarker", "true")
	}
	if actions != "" {
		actions = xmlElement("Expiration", actions)
	}
	if c.Has("noncurrent-expire-days") {
		actions += xmlElement("NoncurrentVersionExpiration", xmlText("NoncurrentDays", c.Value("noncurrent-expire-days")))
	}
	if actions == "" {
		return errors.New("specify --expire-days, --noncurrent-expire-days or --expire-delete-marker")
	}
	var old rules
	p, err := c.getSetting("lifecycle", &old)
	if err != nil && !s3client.HasCode(err, "NoSuchLifecycleConfiguration") {
		return err
	}
	id, all := cmp.Or(c.Value("id"), strings.ToLower(rand.Text())), ""
	for _, r := range old.Rule {
		if r.ID != id {
			all += xmlElement("Rule", r.XML)
		}
	}
	all += xmlElement("Rule", xmlText("ID", id), xmlElement("Filter", xmlText("Prefix", c.Value("prefix"))), xmlText("Status", "Enabled"), actions)
	if err := c.putSetting(p, "lifecycle", xmlElement("LifecycleConfiguration", all)); err != nil {
		return err
	}
	return c.print(fields{"id": id}, "Added lifecycle rule %s to %s.", id, p)
}

func listRules(c *call) error {
	var all rules
	_, err := c.getSetting("lifecycle", &all)
	for _, r := range all.Rule {
		err = cmp.Or(err, c.print(fields{"id": r.ID, "rule": r.XML}, "%s", r.XML))
	}
	return err
}
