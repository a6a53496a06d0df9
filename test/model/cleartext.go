package model

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// encryptClearText encrypts a bucket with unencrypted objects. If the status says complete, no disk may have them in
// clear text. Otherwise, it must say what is left.
func encryptClearText(c *call) error {
	s := c.site
	if !s.plainObjects || !s.calm() {
		return errSkip
	}
	bucket, err := s.createScratchBucket()
	if err != nil {
		return err
	}
	secret := fmt.Appendf(nil, "clear text %09d;", c.ref.uniqueSize(0))
	for _, repeats := range []int{1, 200, 20_000} { // in the metadata, in a part of a block, and in several blocks
		put := request{method: http.MethodPut, bucket: bucket, key: fmt.Sprint(repeats), body: bytes.Repeat(secret, repeats)}
		if _, err := s.send(put); err != nil {
			return err
		}
	}
	if err := c.do("encrypt start", bucket); err != nil {
		return err
	}
	var last status.Encrypting
	ended := eventually(10*time.Minute, func() bool {
		var all []status.Encrypting
		if s.runJSON(&all, "encrypt status") == nil {
			if i := slices.IndexFunc(all, func(e status.Encrypting) bool { return e.Bucket == bucket }); i >= 0 {
				last = all[i]
			}
		}
		working := slices.ContainsFunc(last.Left, func(text string) bool { return strings.Contains(text, "cairn is ") })
		return last.Complete || (!last.Walking && len(last.Left) > 0 && !working) // the rest needs an operator
	})
	c.count(FalseEncrypted)
	switch file := s.findOnDisks(secret); {
	case last.Complete && file != "":
		c.refute(FalseEncrypted, "the encryption of %s is complete, but %s has its clear text", bucket, file)
	case !ended:
		c.refute(TooCautious, "the encryption of %s does not end: %+v", bucket, last)
	}
	return c.do("encrypt stop", bucket)
}

// findOnDisks returns a file of the site that contains the text, or "".
func (s *site) findOnDisks(text []byte) string {
	for _, m := range s.machines {
		for _, d := range m.disks() {
			for _, name := range d.files("/") {
				f, err := d.mem.Open(name)
				if err != nil { // it was removed meanwhile
					continue
				}
				content, _ := io.ReadAll(f) // a part is searched, too
				if f.Close(); bytes.Contains(content, text) {
					return fmt.Sprintf("%v%s", d, name)
				}
			}
		}
	}
	return ""
}
