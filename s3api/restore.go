package s3api

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3xml"
)

const (
	restoreDaysMax  = 36500      // S3 documents no limit; this one keeps the resulting dates valid
	standardRestore = "Standard" // tier of requests that name none
)

func restoreObject(q *request) (*response, error) {
	v, err := q.versionRef()
	if err != nil {
		return nil, err
	}
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	sent, err := s3xml.ParseRestore(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	switch {
	case sent.Days == nil:
		sent.Days = new(int64) // whether days are allowed depends on the version
	case *sent.Days < 1 || *sent.Days > restoreDaysMax:
		return nil, badValue("Days", itoa(*sent.Days), "'Days' must be a positive integer, at most "+itoa(restoreDaysMax)+".")
	}
	if sent.Tier == "" {
		sent.Tier = standardRestore
	}
	res, err := q.h.backend.RestoreObject(q.r.Context(), q.acct, v, objects.RestoreRequest{Days: int(*sent.Days), Tier: sent.Tier})
	if wrong := (*objects.DaysError)(nil); errors.As(err, &wrong) {
		err = badValue("Days", itoa(*sent.Days), wrong.Err.Detail)
	}
	if err != nil {
		return nil, err
	}
	q.setVersion(res.VersionID)
	if res.AlreadyRestored {
		return q.ok(), nil
	}
	return q.withStatus(http.StatusAccepted), nil
}

// restoreStatus returns the status of the restore of an archived version: in progress, or complete until an expiry. ok
// is false if no restore was requested, or if it has expired.
func restoreStatus(o *objects.Object, now time.Time) (ongoing bool, expiry time.Time, ok bool) {
	ms := now.UnixMilli()
	switch r := o.Restore; {
	case r == nil || ms >= r.ExpiresMs && ms >= r.CompletionMS():
		return false, time.Time{}, false
	case ms < r.CompletionMS():
		return true, time.Time{}, true
	default:
		return false, time.UnixMilli(r.ExpiresMs), true
	}
}

// setRestore sets the header with the restore status of an archived version.
func (q *request) setRestore(o *objects.Object) {
	if o.Restore == nil {
		return
	}
	switch ongoing, expiry, ok := restoreStatus(o, q.h.cfg.Now()); {
	case !ok:
	case ongoing:
		q.set("x-amz-restore", `ongoing-request="true"`)
	default:
		q.set("x-amz-restore", `ongoing-request="false", expiry-date="`+httpTime(expiry)+`"`)
	}
}

// writeRestore writes the same status in a listing.
func (q *request) writeRestore(o *objects.Object) {
	ongoing, expiry, ok := restoreStatus(o, q.h.cfg.Now())
	if !ok {
		return
	}
	w := &q.out
	w.Open("RestoreStatus")
	w.Bool("IsRestoreInProgress", ongoing)
	if !ongoing {
		w.Time("RestoreExpiryDate", expiry)
	}
	w.Close("RestoreStatus")
}

// restoreListed reads x-amz-optional-object-attributes and reports whether a listing must contain the restore status.
// The header can request nothing else.
func (q *request) restoreListed() (bool, error) {
	const header = "X-Amz-Optional-Object-Attributes"
	v := strings.Join(q.r.Header[header], ",")
	if v == "" {
		return false, nil
	}
	for name := range strings.SplitSeq(v, ",") {
		if strings.TrimSpace(name) != "RestoreStatus" {
			return false, badValue(strings.ToLower(header), name, "Invalid attribute name specified.")
		}
	}
	return true, nil
}
