package mc

import (
	"cmp"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
)

// forEachObject calls do for the object at p, or with --recursive for all objects whose keys begin like it.
func (c *call) forEachObject(p location, do func(location) error) error {
	if c.Has("recursive") {
		return p.server.List(c.ctx, client.Listing{Bucket: p.bucket, Prefix: p.key, Recursive: true}, func(e client.Entry) error {
			return do(location{p.server, p.alias, p.bucket, e.Key})
		})
	}
	if p.key == "" {
		return errors.New("specify an object, or --recursive for all objects. For the retention of future objects, use --default")
	}
	return do(p)
}

// putRetention sets the default of a bucket with --default, and otherwise the retention of objects. "" removes it.
func (c *call) putRetention(arg, defaultRule, retention string, bypass bool) (location, error) {
	p, err := c.parseInBucket(arg)
	switch {
	case err != nil:
		return p, err
	case c.Has("default") && p.key != "":
		return p, errors.New("--default applies to a whole bucket: remove the key")
	case c.Has("default"):
		return p, c.putSetting(p, "object-lock", xmlElement("ObjectLockConfiguration", xmlText("ObjectLockEnabled", "Enabled"), defaultRule))
	}
	return p, c.forEachObject(p, func(o location) error {
		r := client.Request{Method: "PUT", Path: o.path(), Query: client.Map{"retention": ""}, Body: []byte(xmlElement("Retention", retention))}
		if bypass {
			r.Header = client.Map{"X-Amz-Bypass-Governance-Retention": "true"}
		}
		return o.server.Do(c.ctx, r)
	})
}

func setRetention(c *call) error {
	mode := strings.ToUpper(c.Words[0])
	validity := regexp.MustCompile(`^([1-9]\d{0,4})([dy])$`).FindStringSubmatch(strings.ToLower(c.Words[1]))
	if (mode != "GOVERNANCE" && mode != "COMPLIANCE") || validity == nil {
		return errors.New("specify governance or compliance, and then days or years, as in 30d or 1y")
	}
	n, _ := strconv.Atoi(validity[1]) // digits only
	unit, until := "Days", time.Now().UTC().AddDate(0, 0, n)
	if validity[2] == "y" {
		unit, until = "Years", time.Now().UTC().AddDate(n, 0, 0)
	}
	rule := xmlElement("Rule", xmlElement("DefaultRetention", xmlText("Mode", mode), xmlText(unit, validity[1])))
	p, err := c.putRetention(c.Words[2], rule, xmlText("Mode", mode)+xmlText("RetainUntilDate", until.Format(time.RFC3339)), c.Has("bypass"))
	if err != nil {
		return err
	}
	return c.print(fields{"mode": mode, "validity": validity[0]}, "Retention of %s: %s for %s", p, mode, validity[0])
}

func clearRetention(c *call) error {
	p, err := c.putRetention(c.Words[0], "", "", true)
	if err != nil {
		return err
	}
	return c.print(nil, "Retention of %s cleared.", p)
}

func getRetention(c *call) error {
	p, err := c.parseInBucket(c.Words[0])
	if err != nil {
		return err
	}
	if !c.Has("default") && (p.key != "" || c.Has("recursive")) {
		return c.forEachObject(p, c.printRetention)
	}
	var lock struct {
		Default struct{ Mode, Days, Years string } `xml:"Rule>DefaultRetention"`
	}
	if _, err := c.getSetting("object-lock", &lock); err != nil {
		return err
	}
	mode, validity := lock.Default.Mode, lock.Default.Days+"DAYS"
	switch {
	case mode == "":
		return c.print(fields{"enabled": "Enabled"}, "%s has no default retention.", p)
	case lock.Default.Years != "":
		validity = lock.Default.Years + "YEARS"
	}
	return c.print(fields{"enabled": "Enabled", "mode": mode, "validity": validity},
		"Object locking '%s' is configured for %s.", mode, validity)
}

// getLock decodes the retention or the legal hold of an object, and leaves out as it is if there is none.
func (c *call) getLock(o location, name string, out any) error {
	err := o.server.XML(c.ctx, client.Request{Method: "GET", Path: o.path(), Query: client.Map{name: ""}}, out)
	if s3client.HasCode(err, "NoSuchObjectLockConfiguration") {
		return nil
	}
	return err
}

func (c *call) printRetention(o location) error {
	var r struct{ Mode, RetainUntilDate string }
	if err := c.getLock(o, "retention", &r); err != nil {
		return err
	}
	return c.print(fields{"urlpath": o.String(), "mode": r.Mode, "until": r.RetainUntilDate},
		"Name    : %s\nMode    : %s\nUntil   : %s", o, cmp.Or(r.Mode, "NO RETENTION"), r.RetainUntilDate)
}

// legalHoldCommand returns a command that sets the legal hold of objects unless status is "", and prints it.
func legalHoldCommand(status string) func(*call) error {
	return func(c *call) error {
		p, err := c.parseInBucket(c.Words[0])
		if err != nil {
			return err
		}
		return c.forEachObject(p, func(o location) (err error) {
			hold := struct{ Status string }{status}
			if status == "" {
				err = c.getLock(o, "legal-hold", &hold)
			} else {
				err = c.putSetting(o, "legal-hold", xmlElement("LegalHold", xmlText("Status", status)))
			}
			if err != nil {
				return err
			}
			return c.print(fields{"key": o.key, "legalhold": hold.Status}, "[ %s ]  %s", cmp.Or(hold.Status, "Not set"), o.key)
		})
	}
}
