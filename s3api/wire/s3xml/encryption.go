package s3xml

import "strings"

// Encryption is the body of PutBucketEncryption. Absent fields are empty.
type Encryption struct {
	Algorithm string // AES256, aws:kms or aws:kms:dsse
	Master    string // KMSMasterKeyID
	BucketKey bool
	Blocked   []string // SSE-C or NONE
}

// ParseEncryption reads a ServerSideEncryptionConfiguration, which has one rule. Errors: *SyntaxError.
func ParseEncryption(b []byte) (e Encryption, err error) {
	rules := 0
	err = document(b, "ServerSideEncryptionConfiguration", func(r *Reader, name string) error {
		if rules++; name != "Rule" {
			return r.unknown(name)
		}
		return eachChild(r, func(r *Reader, name string) error { return e.rule(r, name) })
	})
	if err == nil && rules == 0 {
		err = &SyntaxError{Offset: len(b), Detail: "no Rule"}
	}
	return e, err
}

func (e *Encryption) rule(r *Reader, name string) error {
	switch name {
	case "ApplyServerSideEncryptionByDefault":
		err := eachChild(r, e.byDefault)
		if err == nil && e.Algorithm == "" {
			err = r.fail("no SSEAlgorithm")
		}
		return err
	case "BlockedEncryptionTypes":
		return eachChildOf(r, func(string) bool { return true }, func(r *Reader, name string) error {
			s, err := word(r)
			if err == nil && (name != "EncryptionType" || s != "SSE-C" && s != "NONE" || len(e.Blocked) > 1) {
				err = r.invalid(name, s, "EncryptionType")
			}
			e.Blocked = append(e.Blocked, s)
			return err
		})
	case "BucketKeyEnabled":
		s, err := word(r)
		e.BucketKey = strings.EqualFold(s, "true")
		if err == nil && !e.BucketKey && !strings.EqualFold(s, "false") {
			err = r.fail("%s is %q", name, s)
		}
		return err
	}
	return r.unknown(name)
}

func (e *Encryption) byDefault(r *Reader, name string) error {
	s, err := word(r)
	switch {
	case err != nil:
		return err
	case name == "SSEAlgorithm" && (s == "AES256" || s == "aws:kms" || s == "aws:kms:dsse"):
		e.Algorithm = s
	case name == "KMSMasterKeyID" && len(s) <= 2048:
		e.Master = s
	default:
		return r.invalid(name, s, "SSEAlgorithm", "KMSMasterKeyID")
	}
	return nil
}
