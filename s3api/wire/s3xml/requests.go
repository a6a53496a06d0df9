package s3xml

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
)

// Limits of S3's request documents.
const (
	DeleteObjectsMax = 1000
	PartsMax         = 10000
)

// Unsupported names an element that S3 knows and cairn does not support: NotImplemented.
type Unsupported struct{ Element string }

func (e *Unsupported) Error() string { return "the element " + e.Element + " is not implemented" }

// Delete is the body of DeleteObjects.
type Delete struct {
	Quiet   bool
	Objects []DeleteObject
}

// DeleteObject is one object to delete. Empty fields were absent, unless their comment says otherwise.
type DeleteObject struct {
	Key          string
	VersionID    string
	HasVersion   bool   // the element was there, perhaps empty
	ETag         string // as sent, with quotes if it had any
	LastModified string
	Size         string
}

// ParseDelete reads a DeleteObjects body. Errors: *SyntaxError.
func ParseDelete(b []byte) (*Delete, error) {
	r := NewReader(b)
	if err := r.Root("Delete"); err != nil {
		return nil, err
	}
	d := &Delete{Objects: make([]DeleteObject, 0, min(bytes.Count(b, []byte("<Object>")), DeleteObjectsMax))}
	for quiet := false; ; {
		name, ok, err := r.Child()
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		switch name {
		case "Quiet":
			if quiet {
				return nil, r.fail("%q appears twice", name)
			}
			quiet = true
			s, err := r.Text()
			if err != nil {
				return nil, err
			}
			if d.Quiet, err = parseBool(s); err != nil {
				return nil, r.fail("Quiet is %q", s)
			}
		case "Object":
			if len(d.Objects) == DeleteObjectsMax {
				return nil, r.exceeds(DeleteObjectsMax, "objects")
			}
			o, err := parseDeleteObject(r)
			if err != nil {
				return nil, err
			}
			d.Objects = append(d.Objects, o)
		default:
			return nil, r.unknown(name)
		}
	}
	if len(d.Objects) == 0 {
		return nil, r.fail("no objects")
	}
	return d, r.End()
}

func parseDeleteObject(r *Reader) (o DeleteObject, err error) {
	hasKey := false
	err = eachText(r, func(name, text string) error {
		switch name {
		case "Key":
			o.Key, hasKey = text, true
		case "VersionId":
			o.VersionID, o.HasVersion = text, true
		case "ETag":
			o.ETag = text
		case "LastModifiedTime":
			o.LastModified = text
		case "Size":
			o.Size = text
		default:
			return r.unknown(name)
		}
		return nil
	})
	if err == nil && (!hasKey || o.Key == "") {
		err = r.fail("an object without a key")
	}
	return o, err
}

// eachText calls fn for every child of the innermost open element, and leaves that element. All children must contain
// only text and have different names.
func eachText(r *Reader, fn func(name, text string) error) error {
	var few [8]string
	seen := few[:0]
	for {
		name, ok, err := r.Child()
		if err != nil || !ok {
			return err
		}
		if slices.Contains(seen, name) {
			return r.fail("%q appears twice", name)
		}
		seen = append(seen, name)
		text, err := r.Text()
		if err != nil {
			return err
		}
		if err := fn(name, text); err != nil {
			return err
		}
	}
}

func parseBool(s string) (bool, error) {
	switch strings.TrimSpace(s) {
	case "true", "TRUE", "True", "1":
		return true, nil
	case "false", "FALSE", "False", "0", "":
		return false, nil
	}
	return false, strconv.ErrSyntax
}

// CompletePart is a part named by CompleteMultipartUpload.
type CompletePart struct {
	Number    int    // not checked
	ETag      string // as sent
	Checksums []PartChecksum
	Unknown   []string // names of other elements, which a newer SDK may add
}

// unknownElementsMax limits CompletePart.Unknown.
const unknownElementsMax = 8

// PartChecksum is a Checksum* element: Algorithm is the rest of its name.
type PartChecksum struct{ Algorithm, Value string }

// ParseComplete reads a CompleteMultipartUpload body, in the order sent. Errors: *SyntaxError.
func ParseComplete(b []byte) ([]CompletePart, error) {
	r := NewReader(b)
	if err := r.Root("CompleteMultipartUpload"); err != nil {
		return nil, err
	}
	var parts []CompletePart
	for {
		name, ok, err := r.Child()
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		if name != "Part" {
			return nil, r.unknown(name)
		}
		if len(parts) == PartsMax {
			return nil, r.exceeds(PartsMax, "parts")
		}
		p, err := parsePart(r)
		if err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return parts, r.End()
}

func parsePart(r *Reader) (p CompletePart, err error) {
	numbered := false
	err = eachText(r, func(name, text string) error {
		switch {
		case name == "PartNumber":
			n, err := strconv.Atoi(strings.TrimSpace(text))
			if err != nil {
				return r.fail("part number %q", text)
			}
			p.Number, numbered = n, true
		case name == "ETag":
			p.ETag = strings.TrimSpace(text)
		case strings.HasPrefix(name, "Checksum"):
			if sum := strings.TrimSpace(text); sum != "" { // some SDKs write an element for every algorithm
				p.Checksums = append(p.Checksums, PartChecksum{name[len("Checksum"):], sum})
			}
		case name == "Size", name == "LastModified": // some SDKs repeat the part from ListParts
		case len(p.Unknown) < unknownElementsMax:
			p.Unknown = append(p.Unknown, name)
		default:
			return r.unknown(name)
		}
		return nil
	})
	if err == nil && (!numbered || p.ETag == "") {
		err = r.fail("a part without number or ETag")
	}
	return p, err
}

// ParseCreateBucket reads a CreateBucketConfiguration. It returns the location constraint and the bucket's tags, and
// does not check them. Errors: *SyntaxError; *Unsupported for directory buckets.
func ParseCreateBucket(b []byte) (location string, tags []Tag, err error) {
	err = document(b, "CreateBucketConfiguration", func(r *Reader, name string) (err error) {
		switch name {
		case "LocationConstraint":
			location, err = word(r)
		case "Tags":
			tags, err = parseTags(r)
		case "Location", "Bucket":
			err = &Unsupported{name}
		default:
			err = r.unknown(name)
		}
		return err
	})
	return location, tags, err
}
