package model

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// buckets returns the names of all buckets that a site may have.
func (w *world) buckets() []string {
	if w.site(oldStore) != nil {
		return []string{versionedBucket, unversionedBucket, lockedBucket, importedBucket}
	}
	return []string{versionedBucket, unversionedBucket, lockedBucket}
}

func (s *site) createBuckets() error {
	if s.name == oldStore {
		return s.createBucket(importedBucket)
	}
	return errors.Join(s.createBucket(versionedBucket), s.createBucket(unversionedBucket), s.createBucket(lockedBucket))
}

func (s *site) createBucket(name string) error {
	r := request{method: http.MethodPut, bucket: name}
	if name == lockedBucket {
		r.header = map[string]string{"X-Amz-Bucket-Object-Lock-Enabled": "true"}
	}
	if _, err := s.send(r); err != nil || name == unversionedBucket || name == lockedBucket {
		return err
	}
	return s.setVersioning(name, "Enabled")
}

// createScratchBucket creates a bucket that the reference does not know, and that therefore must reach no other site.
func (s *site) createScratchBucket() (string, error) {
	if len(s.world.sites) > 1 {
		return "", errSkip
	}
	s.world.scratchBuckets++
	name := fmt.Sprint("scratch", s.world.scratchBuckets)
	_, err := s.send(request{method: http.MethodPut, bucket: name})
	return name, err
}

func (s *site) setVersioning(bucket, state string) error {
	return s.configureBucket(bucket, "versioning", "<VersioningConfiguration><Status>"+state+"</Status></VersioningConfiguration>")
}

func setVersioning(c *call) error {
	return c.site.setVersioning(c.Bucket, oneOf(c, "Enabled", "Suspended"))
}

// recreateBucket empties and deletes a bucket, and creates another one with its name.
func recreateBucket(c *call) error {
	r, here := c.ref, c.site.name
	found, err := c.site.auditBucket(c.Bucket)
	if err != nil {
		return err
	}
	for _, v := range found.sorted(r) {
		if err := c.removeVersion(v, true); err != nil {
			return err
		}
	}
	time.Sleep(2 * time.Second) // a bucket with unsent changes cannot be deleted
	_, err = c.site.send(request{method: http.MethodDelete, bucket: c.Bucket})
	if rejected(err) && codeOf(err) != "NoSuchBucket" {
		return err
	}
	r.recordBucketDelete(here, c.Bucket, err == nil)
	return c.site.createBucket(c.Bucket)
}

func setDefaultRetention(c *call) error {
	rule := ""
	if mode := oneOf(c, "", "", "GOVERNANCE", "GOVERNANCE", "COMPLIANCE"); mode != "" {
		rule = "<Rule><DefaultRetention><Mode>" + mode + "</Mode><Years>1</Years></DefaultRetention></Rule>"
	}
	return c.site.configureBucket(lockedBucket, "object-lock",
		"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+rule+"</ObjectLockConfiguration>")
}

// setLifecycleRule replaces the rule of a bucket.
func setLifecycleRule(c *call) error {
	rule, actions := &lifecycleRule{from: time.Now(), site: c.site.name, bucket: c.Bucket}, ""
	switch days := oneOf(c, 3, 4, 7); c.choose(4) {
	case 0, 1:
		rule.current, actions = time.Duration(days)*lifecycleDay, fmt.Sprintf("<Expiration><Days>%d</Days></Expiration>", days)
	case 2:
		rule.markers, actions = true, "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
	default:
		class := oneOf(c, draw(c, "GLACIER_IR", "STANDARD_IA"), "GLACIER")
		actions = fmt.Sprintf("<Transition><Days>%d</Days><StorageClass>%s</StorageClass></Transition>", days, class)
	}
	if days := oneOf(c, 0, 0, 1, 3); days > 0 {
		rule.noncurrent = time.Duration(days) * lifecycleDay
		actions += fmt.Sprintf("<NoncurrentVersionExpiration><NoncurrentDays>%d</NoncurrentDays></NoncurrentVersionExpiration>", days)
	}
	err := c.site.configureBucket(c.Bucket, "lifecycle",
		"<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter></Filter>"+actions+"</Rule></LifecycleConfiguration>")
	if rejected(err) {
		return err
	}
	if err == nil {
		c.endLifecycleRules(c.Bucket)
	}
	c.ref.rules = append(c.ref.rules, rule)
	return err
}

func (s *site) removeLifecycleRule(bucket string) error {
	_, err := s.send(request{method: http.MethodDelete, bucket: bucket, query: query("lifecycle", "")})
	if err == nil {
		s.world.endLifecycleRules(bucket)
	}
	return err
}

func (w *world) endLifecycleRules(bucket string) {
	for _, old := range w.ref.rules {
		if old.bucket == bucket && len(w.sites) == 1 { // another site may keep a copy of the rule
			old.end()
		}
	}
}

// waitForDays lets lifecycle rules work.
func waitForDays(c *call) error {
	if len(c.ref.rules) == 0 {
		return errSkip
	}
	time.Sleep(oneOf[time.Duration](c, 1, 2, 3) * lifecycleDay)
	return nil
}
