package s3api

import (
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// Longest default retention that S3 accepts.
const (
	lockDaysMax  = 36500
	lockYearsMax = 100
)

// missingLock returns the error for requests about object locks in a bucket without object lock.
func missingLock() error {
	return s3err.New(s3err.InvalidRequest, "Bucket is missing Object Lock Configuration")
}

// promised reports whether the client sent a digest that proves the integrity of the body, in addition to its
// signature.
func (b *body) promised() bool { return b.wantMD5 != nil || b.want != nil || b.trailer != "" }

// lockable rejects the body of an object with a lock, if no digest proves its integrity.
func (b *body) lockable(a *metapb.Attributes) error {
	if (a.LockMode == "" && !a.LegalHold) || b.promised() || b.q.verified {
		return nil
	}
	return s3err.New(s3err.InvalidRequest, "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters")
}

// readProven is readXML for documents that are easily changed into other valid ones. S3 requires a digest for them.
func (q *request) readProven() ([]byte, error) {
	doc, err := q.readXML()
	if err == nil && !q.body.promised() {
		err = s3err.New(s3err.InvalidRequest, "Missing required header for this request: Content-MD5 OR x-amz-checksum-*")
	}
	return doc, err
}

// attributes returns the attributes that the client specifies for a new object, including tags and lock.
func (q *request) attributes() (*metapb.Attributes, error) {
	a, err := q.plainAttributes()
	if err != nil {
		return nil, err
	}
	if a.Tags, err = q.tags(); err != nil {
		return nil, err
	}
	r, hold, err := q.objectLock()
	if r.Mode != "" {
		a.LockMode, a.LockUntilMs = r.Mode, r.Until.UnixMilli()
	}
	a.LegalHold, a.LegalHoldOff = hold, q.legalHoldOff()
	return a, err
}

// objectLock reads the x-amz-object-lock-* headers.
func (q *request) objectLock() (r objects.Retention, hold bool, err error) {
	bad := func(name, message string) error {
		return badValue(name, q.r.Header.Get(name), message)
	}
	mode, until := q.r.Header["X-Amz-Object-Lock-Mode"], q.r.Header["X-Amz-Object-Lock-Retain-Until-Date"]
	if len(mode) != len(until) {
		err := bad("x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied")
		return r, false, because(errs.IncompleteRetention, err)
	}
	if len(mode) > 0 {
		if mode[0] != "GOVERNANCE" && mode[0] != "COMPLIANCE" || len(mode) > 1 {
			return r, false, bad("x-amz-object-lock-mode", "Unknown wormMode directive.")
		}
		r.Mode = mode[0]
		t, err := parseDate(until[0])
		if err != nil {
			return r, false, bad("x-amz-object-lock-retain-until-date", "The retain until date must be provided in ISO 8601 format")
		}
		if r.Until, err = q.retainUntil(t); err != nil {
			return r, false, err
		}
	}
	switch v, ok := q.r.Header["X-Amz-Object-Lock-Legal-Hold"]; {
	case !ok:
	case len(v) == 1 && v[0] == "ON":
		hold = true
	case len(v) != 1 || v[0] != "OFF":
		return r, false, bad("x-amz-object-lock-legal-hold", "Legal Hold must be either of 'ON' or 'OFF'")
	}
	return r, hold, nil
}

// legalHoldOff reports whether the client sets the legal hold to OFF, which S3 distinguishes from not setting it.
func (q *request) legalHoldOff() bool { return q.hdr("X-Amz-Object-Lock-Legal-Hold") == "OFF" }

// retainUntil checks the date until which a version is retained. It is stored in milliseconds, and rounded up so that
// the retention is never shorter than requested.
func (q *request) retainUntil(t time.Time) (time.Time, error) {
	if !t.After(q.h.cfg.Now()) {
		err := badValue("x-amz-object-lock-retain-until-date", t.Format(time.RFC3339), "The retain until date must be in the future!")
		return t, because(errs.RetentionInPast, err)
	}
	if ms := t.Truncate(time.Millisecond); ms.Before(t) {
		t = ms.Add(time.Millisecond)
	}
	return t.UTC(), nil
}

// lockHeaders sets the headers of an object's lock.
func (q *request) lockHeaders(o *objects.Object) {
	a := o.Attributes
	if a.GetLockMode() != "" {
		q.set("x-amz-object-lock-mode", a.LockMode)
		q.set("x-amz-object-lock-retain-until-date", string(s3xml.AppendTime(nil, time.UnixMilli(a.LockUntilMs))))
	}
	if status := o.LegalHoldStatus(); status != "" {
		q.set("x-amz-object-lock-legal-hold", status)
	}
}

func getObjectLockConfiguration(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	if !b.Lock.Enabled {
		return nil, s3err.New(s3err.ObjectLockConfigurationNotFoundError, "", s3err.Field{Name: "BucketName", Value: q.bucket})
	}
	q.document("ObjectLockConfiguration")
	w := &q.out
	w.Raw("ObjectLockEnabled", "Enabled")
	if b.Lock.Mode != "" {
		w.Open("Rule")
		w.Open("DefaultRetention")
		w.Raw("Mode", b.Lock.Mode)
		if b.Lock.Years > 0 {
			w.Int("Years", int64(b.Lock.Years))
		} else {
			w.Int("Days", int64(b.Lock.Days))
		}
		w.Close("DefaultRetention")
		w.Close("Rule")
	}
	w.Close("ObjectLockConfiguration")
	return q.ok(), nil
}

func putObjectLockConfiguration(q *request) (*response, error) {
	doc, err := q.readProven()
	if err != nil {
		return nil, err
	}
	c, err := s3xml.ParseLockConfiguration(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	cfg := objects.LockConfig{Enabled: true, Mode: c.Mode}
	if c.Mode != "" {
		period, n, limit := "Days", c.Days, int64(lockDaysMax)
		if c.InYears {
			period, n, limit = "Years", c.Years, lockYearsMax
		}
		switch {
		case n < 1:
			return nil, badValue(period, itoa(n), "Default retention period must be a positive integer value.")
		case n > limit:
			return nil, badValue(period, itoa(n), "Default retention period too large. The maximum is "+itoa(limit)+".")
		}
		cfg.Days, cfg.Years = uint32(c.Days), uint32(c.Years)
	}
	if err := q.h.backend.PutBucketLock(q.r.Context(), q.acct, q.bucket, cfg); err != nil {
		return nil, err
	}
	return q.ok(), nil
}

// locked returns the version that the request names, in a bucket with object lock.
func (q *request) locked() (*objects.Object, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	if !b.Lock.Enabled {
		return nil, missingLock()
	}
	return q.target()
}

func getObjectRetention(q *request) (*response, error) {
	o, err := q.locked()
	if err != nil {
		return nil, err
	}
	if o.Attributes.GetLockMode() == "" {
		return nil, s3err.New(s3err.NoSuchObjectLockConfiguration, "", s3err.Field{Name: "Key", Value: string(q.key)})
	}
	q.document("Retention")
	q.out.Raw("Mode", o.Attributes.LockMode)
	q.out.Moment("RetainUntilDate", time.UnixMilli(o.Attributes.LockUntilMs))
	q.out.Close("Retention")
	return q.ok(), nil
}

func putObjectRetention(q *request) (*response, error) {
	v, err := q.versionRef()
	if err != nil {
		return nil, err
	}
	doc, err := q.readProven()
	if err != nil {
		return nil, err
	}
	bypass, err := q.bypass()
	if err != nil {
		return nil, err
	}
	sent, err := s3xml.ParseRetention(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	r := objects.Retention{Mode: sent.Mode}
	if sent.Mode != "" {
		if r.Until, err = q.retainUntil(sent.Until); err != nil {
			return nil, err
		}
	}
	q.wants.retention = r
	id, err := q.h.backend.PutRetention(q.r.Context(), q.acct, v, r, bypass)
	if errs.Is(err, errs.InvalidRequest) {
		err = missingLock()
	}
	if err != nil {
		return nil, err
	}
	q.setVersion(id)
	return q.ok(), nil
}

func getObjectLegalHold(q *request) (*response, error) {
	o, err := q.locked()
	if err != nil {
		return nil, err
	}
	status := o.LegalHoldStatus()
	if status == "" {
		return nil, s3err.New(s3err.NoSuchObjectLockConfiguration, "", s3err.Field{Name: "Key", Value: string(q.key)})
	}
	q.document("LegalHold")
	q.out.Raw("Status", status)
	q.out.Close("LegalHold")
	return q.ok(), nil
}

func putObjectLegalHold(q *request) (*response, error) {
	v, err := q.versionRef()
	if err != nil {
		return nil, err
	}
	doc, err := q.readProven()
	if err != nil {
		return nil, err
	}
	on, err := s3xml.ParseLegalHold(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	if q.wants.hold = "OFF"; on {
		q.wants.hold = "ON"
	}
	id, err := q.h.backend.PutLegalHold(q.r.Context(), q.acct, v, on)
	if errs.Is(err, errs.InvalidRequest) {
		err = missingLock()
	}
	if err != nil {
		return nil, err
	}
	q.setVersion(id)
	return q.ok(), nil
}
