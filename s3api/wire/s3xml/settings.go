package s3xml

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// tagsMax limits the tags of one document. S3's own limits are lower and have a separate error.
const tagsMax = 1000

// grantsMax is S3's limit for the grants of an ACL.
const grantsMax = 100

// document reads a document with this root element. It calls child in every child of the root, and child must leave it.
func document(b []byte, root string, child func(r *Reader, name string) error) error {
	r := NewReader(b)
	if err := r.Root(root); err != nil {
		return err
	}
	if err := eachChild(r, child); err != nil {
		return err
	}
	return r.End()
}

// eachChild calls fn in every child of the innermost open element, and leaves that element. fn must leave the child.
func eachChild(r *Reader, fn func(r *Reader, name string) error) error {
	return eachChildOf(r, repeatable, fn)
}

// eachChildOf is like eachChild, but repeatable decides which elements can occur more than once.
func eachChildOf(r *Reader, repeatable func(name string) bool, fn func(r *Reader, name string) error) error {
	seen := map[string]bool{}
	for {
		name, ok, err := r.Child()
		if err != nil || !ok {
			return err
		}
		if seen[name] && !repeatable(name) {
			return r.fail("%q appears twice", name)
		}
		seen[name] = true
		if err := fn(r, name); err != nil {
			return err
		}
	}
}

// repeatable reports whether an element can occur more than once, if the caller of eachChildOf has no other rule.
func repeatable(name string) bool { return name == "Tag" || name == "Grant" }

// word reads the text of the innermost open element without the white space around it.
func word(r *Reader) (string, error) {
	s, err := r.Text()
	return strings.TrimSpace(s), err
}

// Versioning is the body of PutBucketVersioning.
type Versioning struct {
	Status string // Enabled, Suspended, or "" if absent
}

// StatusError is the error of ParseVersioning for a Status that is neither Enabled nor Suspended.
type StatusError struct{ error }

func (e *StatusError) Unwrap() error { return e.error }

// ParseVersioning reads a VersioningConfiguration. Errors: *SyntaxError; *Unsupported for MFA delete.
func ParseVersioning(b []byte) (v Versioning, err error) {
	err = document(b, "VersioningConfiguration", func(r *Reader, name string) error {
		if name == "ExcludedPrefixes" || name == "ExcludeFolders" { // extensions of MinIO
			return &Unsupported{name}
		}
		s, err := word(r)
		if err != nil {
			return err
		}
		switch mfa := name == "MfaDelete" || name == "MFADelete"; { // the second is its name in S3's model
		case name == "Status" && (s == "Enabled" || s == "Suspended"):
			v.Status = s
		case name == "Status":
			return &StatusError{r.invalid(name, s, "Status")}
		case mfa && s == "Enabled":
			return &Unsupported{name}
		case mfa && s == "Disabled":
		default:
			return r.invalid(name, s, "MfaDelete", "MFADelete")
		}
		return nil
	})
	return v, err
}

// Tag is a tag as sent.
type Tag struct{ Key, Value string }

// ParseTagging reads the Tagging of an object or bucket. It returns the tags in the order sent, and does not check
// whether they are valid. Errors: *SyntaxError.
func ParseTagging(b []byte) (tags []Tag, err error) {
	err = document(b, "Tagging", func(r *Reader, name string) error {
		if name != "TagSet" {
			return r.unknown(name)
		}
		tags, err = parseTags(r)
		return err
	})
	return tags, err
}

// ParseTagResource reads the body of S3 Control's TagResource, like ParseTagging.
func ParseTagResource(b []byte) (tags []Tag, err error) {
	err = document(b, "TagResourceRequest", func(r *Reader, name string) (err error) {
		if name != "Tags" {
			return r.unknown(name)
		}
		tags, err = parseTags(r)
		return err
	})
	return tags, err
}

// parseTags reads the tags in the innermost open element.
func parseTags(r *Reader) (tags []Tag, err error) {
	err = eachChild(r, func(r *Reader, name string) error {
		if name != "Tag" {
			return r.unknown(name)
		}
		if len(tags) == tagsMax {
			return r.exceeds(tagsMax, "tags")
		}
		t, err := parseTag(r)
		tags = append(tags, t)
		return err
	})
	return tags, err
}

func parseTag(r *Reader) (t Tag, err error) {
	key, value := false, false
	err = eachChild(r, func(r *Reader, name string) error {
		s, err := r.Text()
		if err != nil {
			return err
		}
		switch name {
		case "Key":
			t.Key, key = s, true
		case "Value":
			t.Value, value = s, true
		default:
			return r.unknown(name)
		}
		return nil
	})
	if err == nil && !(key && value) {
		err = r.fail("a tag without key or value")
	}
	return t, err
}

// LockConfiguration is the body of PutObjectLockConfiguration.
type LockConfiguration struct {
	Mode        string // GOVERNANCE, COMPLIANCE, or "" if there is no default retention
	Days, Years int64  // exactly one is set with Mode; any number
	InYears     bool   // Years is set, not Days
}

// ParseLockConfiguration reads an ObjectLockConfiguration. Errors: *SyntaxError; *Unsupported for event holds.
func ParseLockConfiguration(b []byte) (c LockConfiguration, err error) {
	enabled := false
	err = document(b, "ObjectLockConfiguration", func(r *Reader, name string) error {
		switch name {
		case "ObjectLockEnabled":
			s, err := word(r)
			if err == nil && s != "Enabled" {
				err = r.fail("ObjectLockEnabled is %q", s)
			}
			enabled = true
			return err
		case "Rule":
			has := false
			err := eachChild(r, func(r *Reader, name string) (err error) {
				if name != "DefaultRetention" {
					return r.unknown(name)
				}
				has = true
				c, err = parseDefaultRetention(r)
				return err
			})
			if err == nil && !has {
				err = r.fail("a rule without DefaultRetention")
			}
			return err
		}
		return r.unknown(name)
	})
	if err == nil && !enabled {
		err = &SyntaxError{Offset: len(b), Detail: "no ObjectLockEnabled"}
	}
	return c, err
}

func parseDefaultRetention(r *Reader) (c LockConfiguration, err error) {
	periods := 0
	err = eachChild(r, func(r *Reader, name string) error {
		if name == "DefaultEventHold" {
			return &Unsupported{name}
		}
		s, err := word(r)
		if err != nil {
			return err
		}
		switch name {
		case "Mode":
			if !lockMode(s) {
				return r.fail("Mode is %q", s)
			}
			c.Mode = s
			return nil
		case "Days", "Years":
			n, err := strconv.ParseInt(s, 10, 64)
			if err != nil {
				return r.fail("%s is %q", name, s)
			}
			if periods++; name == "Days" {
				c.Days = n
			} else {
				c.Years, c.InYears = n, true
			}
			return nil
		}
		return r.unknown(name)
	})
	if err == nil && (c.Mode == "" || periods != 1) {
		err = r.fail("a default retention needs a mode and either days or years")
	}
	return c, err
}

func lockMode(s string) bool { return s == "GOVERNANCE" || s == "COMPLIANCE" }

// Retention is the body of PutObjectRetention.
type Retention struct {
	Mode  string    // GOVERNANCE, COMPLIANCE, or "" for none
	Until time.Time // only set with Mode
}

// ParseRetention reads a Retention. An empty one removes the retention. Errors: *SyntaxError; *Unsupported for event
// holds.
func ParseRetention(b []byte) (ret Retention, err error) {
	err = document(b, "Retention", func(r *Reader, name string) error {
		switch name {
		case "Mode":
			s, err := word(r)
			if err == nil && !lockMode(s) {
				err = r.fail("Mode is %q", s)
			}
			ret.Mode = s
			return err
		case "RetainUntilDate":
			t, err := parseDate(r)
			if err == nil {
				ret.Until = *t
			}
			return err
		case "EventHold", "EventHoldDuration":
			return &Unsupported{name}
		}
		return r.unknown(name)
	})
	if err == nil && (ret.Mode == "") != ret.Until.IsZero() {
		err = &SyntaxError{Offset: len(b), Detail: "mode and date need each other"}
	}
	return ret, err
}

// ParseLegalHold reads a LegalHold and reports whether it is on. Errors: *SyntaxError.
func ParseLegalHold(b []byte) (on bool, err error) {
	has := false
	err = document(b, "LegalHold", func(r *Reader, name string) error {
		s, err := word(r)
		if err == nil && (name != "Status" || s != "ON" && s != "OFF") {
			err = r.invalid(name, s, "Status")
		}
		on, has = s == "ON", true
		return err
	})
	if err == nil && !has {
		err = &SyntaxError{Offset: len(b), Detail: "no Status"}
	}
	return on, err
}

// PublicAccessBlock is the body of PutPublicAccessBlock. Absent fields are false.
type PublicAccessBlock struct {
	BlockPublicAcls, IgnorePublicAcls, BlockPublicPolicy, RestrictPublicBuckets bool
}

// ParsePublicAccessBlock reads a PublicAccessBlockConfiguration and reports whether it contains any setting. Errors:
// *SyntaxError.
func ParsePublicAccessBlock(b []byte) (p PublicAccessBlock, says bool, err error) {
	err = document(b, "PublicAccessBlockConfiguration", func(r *Reader, name string) error {
		s, err := word(r)
		if err != nil {
			return err
		}
		field := map[string]*bool{
			"BlockPublicAcls": &p.BlockPublicAcls, "IgnorePublicAcls": &p.IgnorePublicAcls,
			"BlockPublicPolicy": &p.BlockPublicPolicy, "RestrictPublicBuckets": &p.RestrictPublicBuckets,
		}[name]
		if field == nil {
			return r.unknown(name)
		}
		switch strings.ToLower(s) {
		case "true", "false":
			*field, says = strings.EqualFold(s, "true"), true
			return nil
		}
		return r.fail("%s is %q", name, s)
	})
	return p, says, err
}

// ParseOwnershipControls reads OwnershipControls and returns the ObjectOwnership of their only rule:
// BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter. Errors: *SyntaxError.
func ParseOwnershipControls(b []byte) (ownership string, err error) {
	err = document(b, "OwnershipControls", func(r *Reader, name string) error {
		if name != "Rule" {
			return r.unknown(name)
		}
		return eachChild(r, func(r *Reader, name string) error {
			s, err := word(r)
			if err == nil && (name != "ObjectOwnership" || s != "BucketOwnerEnforced" && s != "BucketOwnerPreferred" && s != "ObjectWriter") {
				err = r.invalid(name, s, "ObjectOwnership")
			}
			ownership = s
			return err
		})
	})
	if err == nil && ownership == "" {
		err = &SyntaxError{Offset: len(b), Detail: "no ObjectOwnership"}
	}
	return ownership, err
}

// ACL is the body of PutBucketAcl and PutObjectAcl.
type ACL struct {
	Owner  string // canonical user ID, or "" if absent
	Grants []Grant
}

// Grant is a grant of an ACL. Absent fields are empty.
type Grant struct {
	ID, URI, Email string // the grantee: one of them
	Permission     string
}

// ParseACL reads an AccessControlPolicy. Errors: *SyntaxError.
func ParseACL(b []byte) (a ACL, err error) {
	err = document(b, "AccessControlPolicy", func(r *Reader, name string) error {
		switch name {
		case "Owner":
			g, err := parseGrantee(r)
			a.Owner = g.ID
			return err
		case "AccessControlList":
			return eachChild(r, func(r *Reader, name string) error {
				if name != "Grant" {
					return r.unknown(name)
				}
				if len(a.Grants) == grantsMax {
					return r.exceeds(grantsMax, "grants")
				}
				g, err := parseGrant(r)
				a.Grants = append(a.Grants, g)
				return err
			})
		}
		return r.unknown(name)
	})
	return a, err
}

func parseGrant(r *Reader) (g Grant, err error) {
	permission := ""
	err = eachChild(r, func(r *Reader, name string) (err error) {
		switch name {
		case "Grantee":
			g, err = parseGrantee(r)
		case "Permission":
			permission, err = word(r)
		default:
			err = r.unknown(name)
		}
		return err
	})
	switch permission {
	case "FULL_CONTROL", "READ", "WRITE", "READ_ACP", "WRITE_ACP":
	default:
		if err == nil {
			err = r.fail("Permission is %q", permission)
		}
	}
	g.Permission = permission
	return g, err
}

// parseGrantee reads an Owner or Grantee. The fields of a grantee determine its xsi:type.
func parseGrantee(r *Reader) (g Grant, err error) {
	err = eachChild(r, func(r *Reader, name string) error {
		s, err := word(r)
		if err != nil {
			return err
		}
		switch name {
		case "ID":
			g.ID = s
		case "URI":
			g.URI = s
		case "EmailAddress":
			g.Email = s
		case "DisplayName", "Type": // no effect
		default:
			return r.unknown(name)
		}
		return nil
	})
	return g, err
}

// ParseValue reads a document whose root has one element with one of these values. If "" is one of them, the element
// can be absent. Errors: *SyntaxError.
func ParseValue(b []byte, root, element string, values ...string) (value string, err error) {
	err = document(b, root, func(r *Reader, name string) (err error) {
		if value, err = word(r); err == nil && (name != element || !slices.Contains(values, value)) {
			err = r.invalid(name, value, element)
		}
		return err
	})
	if err == nil && !slices.Contains(values, value) {
		err = &SyntaxError{Offset: len(b), Detail: "no " + element}
	}
	return value, err
}

// ParseAbacStatus reads an AbacStatus and reports whether it is Enabled. Errors: *SyntaxError.
func ParseAbacStatus(b []byte) (enabled bool, err error) {
	status := ""
	err = document(b, "AbacStatus", func(r *Reader, name string) (err error) {
		if name != "Status" {
			return r.unknown(name)
		}
		status, err = word(r)
		return err
	})
	if err == nil && status != "Enabled" && status != "Disabled" {
		err = &SyntaxError{Offset: len(b), Detail: "the status is neither Enabled nor Disabled"}
	}
	return status == "Enabled", err
}

// ParseDefaultClass reads a DefaultStorageClassConfiguration and returns its class: STANDARD or INTELLIGENT_TIERING.
// Errors: *SyntaxError.
func ParseDefaultClass(b []byte) (class string, err error) {
	err = document(b, "DefaultStorageClassConfiguration", func(r *Reader, name string) error {
		s, err := word(r)
		if err == nil && (name != "DefaultStorageClass" || s != "STANDARD" && s != "INTELLIGENT_TIERING") {
			err = r.invalid(name, s, "DefaultStorageClass")
		}
		class = s
		return err
	})
	if err == nil && class == "" {
		err = &SyntaxError{Offset: len(b), Detail: "no DefaultStorageClass"}
	}
	return class, err
}
