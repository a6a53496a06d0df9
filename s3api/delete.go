package s3api

import (
	"cmp"
	"net/http"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
)

func deleteObject(q *request) (*response, error) {
	version, err := q.version()
	if err != nil {
		return nil, err
	}
	item := objects.DeleteItem{Key: q.key, VersionID: version}
	if item.Bypass, err = q.bypass(); err != nil {
		return nil, err
	}
	if item.Conditions, err = q.writeConditions(); err != nil {
		return nil, err
	}
	if err := matchRest(&item.Conditions, q.hdr("X-Amz-If-Match-Last-Modified-Time"), q.hdr("X-Amz-If-Match-Size")); err != nil {
		return nil, err
	}
	if len(item.Conditions.IfNoneMatch) > 0 {
		return nil, notImplementedHeader("If-None-Match")
	}
	if force, err := q.isForceDelete(); err != nil {
		return nil, err
	} else if force {
		return q.noContent(q.forceDeleteKey(item))
	}
	res, err := q.h.backend.DeleteObject(q.r.Context(), q.acct, q.bucket, item)
	if err == nil {
		err = res.Err
	}
	if err != nil {
		return nil, err
	}
	if res.DeleteMarker {
		q.set("x-amz-delete-marker", "true")
	}
	q.setVersion(cmp.Or(res.MarkerVersionID, res.VersionID))
	return q.withStatus(http.StatusNoContent), nil
}

// bypass reads whether the request bypasses governance retention.
func (q *request) bypass() (bool, error) {
	return flag("x-amz-bypass-governance-retention", q.hdr("X-Amz-Bypass-Governance-Retention"))
}

// matchRest reads the conditions for modification time and size.
func matchRest(c *objects.Conditions, modified, size string) error {
	if modified != "" {
		t, err := parseDate(modified)
		if err != nil {
			return badValue("x-amz-if-match-last-modified-time", modified, "The last modified time to match is not a date.")
		}
		c.IfMatchModified = t
	}
	if size != "" {
		n, ok := byteCount(size)
		if !ok {
			return badValue("x-amz-if-match-size", size, "The size to match is not a number.")
		}
		c.IfMatchSize = &n
	}
	return nil
}

func deleteObjects(q *request) (*response, error) {
	doc, err := q.readProven()
	if err != nil {
		return nil, err
	}
	d, err := s3xml.ParseDelete(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	bypass, err := q.bypass()
	if err != nil {
		return nil, err
	}
	items := make([]objects.DeleteItem, 0, len(d.Objects))
	refused := make([]error, len(d.Objects))
	for i := range d.Objects {
		item, err := q.deleteItem(&d.Objects[i], bypass)
		if err != nil {
			refused[i] = err
			continue
		}
		items = append(items, item)
	}
	var results []objects.DeleteResult
	if len(items) > 0 {
		if results, err = q.h.backend.DeleteObjects(q.r.Context(), q.acct, q.bucket, items); err != nil {
			return nil, err
		}
	} else {
		q.acct.Request.PerKey = true
		if _, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket); err != nil {
			return nil, err
		}
	}
	if len(d.Objects) > 100 && !d.Quiet {
		q.long()
	}
	q.document("DeleteResult")
	for i := range d.Objects {
		o := &d.Objects[i]
		if refused[i] != nil {
			q.deleteError(o, refused[i])
			q.auditDeletion(o.Key, o.VersionID, nil, refused[i])
			continue
		}
		res := results[0]
		results = results[1:]
		q.auditDeletion(o.Key, o.VersionID, &res, nil)
		switch {
		case res.Err != nil:
			q.deleteError(o, res.Err)
		case !d.Quiet:
			q.deleted(o, res)
		}
	}
	q.out.Close("DeleteResult")
	return q.ok(), nil
}

func (q *request) deleteItem(o *s3xml.DeleteObject, bypass bool) (item objects.DeleteItem, err error) {
	if err := checkKey(o.Key); err != nil {
		return item, err
	}
	if o.HasVersion && q.checkVersion(q.bucket, "VersionId", o.VersionID) != nil {
		return item, s3err.New(s3err.NoSuchVersion, "") // no version has such an ID; at S3, an empty one is not the current version either
	}
	item = objects.DeleteItem{Key: storage.Key(o.Key), VersionID: o.VersionID, Bypass: bypass}
	if o.ETag != "" {
		item.Conditions.IfMatch = []string{unquote(o.ETag)}
	}
	return item, matchRest(&item.Conditions, o.LastModified, o.Size)
}

func (q *request) deleted(o *s3xml.DeleteObject, res objects.DeleteResult) {
	w := &q.out
	w.Open("Deleted")
	w.Text("Key", o.Key)
	if o.VersionID != "" {
		w.Text("VersionId", o.VersionID)
	}
	if res.DeleteMarker {
		w.Bool("DeleteMarker", true)
		if res.MarkerVersionID != "" {
			w.Text("DeleteMarkerVersionId", res.MarkerVersionID)
		}
	}
	w.Close("Deleted")
}

func (q *request) deleteError(o *s3xml.DeleteObject, err error) {
	e := s3err.From(err)
	q.log(e, e.Code.Status())
	w := &q.out
	w.Open("Error")
	w.Text("Key", o.Key)
	if o.VersionID != "" {
		w.Text("VersionId", o.VersionID)
	}
	w.Raw("Code", e.Code.String())
	w.Text("Message", e.Text())
	if detail := e.Explanation(); detail != "" {
		w.Text("Detail", detail)
	}
	w.Close("Error")
}
