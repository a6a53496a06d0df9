package model

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"net/http"
	"time"
)

// exactUploadsMax limits the open uploads, so that each gets several parts.
const exactUploadsMax = 3

// continueUpload may begin an upload. Then it adds parts to some upload, or replaces them.
func (x *exactClient) continueUpload(key string) {
	if len(x.uploads) < exactUploadsMax {
		u := &exactUpload{upload{key: key, begun: time.Now()}, x.drawAttributes(), map[int][]byte{}}
		created, ok := expectDocument[struct {
			ID string `xml:"UploadId"`
		}](x, request{method: http.MethodPost, key: key, query: query("uploads", ""), header: u.header()})
		if !ok {
			return
		}
		u.id, x.uploads = created.ID, append(x.uploads, u)
	}
	u := draw(x.call, x.uploads...)
	for range 2 {
		number, data := draw(x.call, 1, 2, 300), x.drawData()
		r, header := u.part(number, data), map[string]string{}
		if _, source := x.drawSource(header); source != nil && !source.archived() && len(source.data) > 0 && draw(x.call, true, false) {
			first, last := x.drawRange(len(source.data))
			if first%2 == 0 { // a copy of the whole source takes over its digests
				first, last = 0, len(source.data)-1
			}
			header["X-Amz-Copy-Source-Range"] = fmt.Sprintf("bytes=%d-%d", first, last)
			r.header, r.body, data = header, nil, source.data[first:last+1]
		}
		resp, ok := x.expect(r, http.StatusOK)
		if ok {
			u.parts[number] = data
		}
		if ok && r.header["X-Amz-Copy-Source"] != "" {
			x.checkCopied(resp, data)
		}
	}
}

// endUpload aborts an upload, or completes it with some of its parts after invalid attempts.
func (x *exactClient) endUpload(string) {
	if len(x.uploads) == 0 {
		return
	}
	u := draw(x.call, x.uploads...)
	x.auditParts(u)
	ended := false
	if len(u.parts) == 0 || x.random.IntN(5) == 0 {
		_, ended = x.expect(u.abort(), http.StatusNoContent)
	} else {
		ended = x.complete(u, x.prepareParts(u))
	}
	if ended {
		x.uploads = filter(x.uploads, func(other *exactUpload) bool { return other != u })
		x.expect(u.part(1, content(5_000)), http.StatusNotFound)
	}
}

// prepareParts returns the numbers of parts that make an object. Few objects get two, because the first must be large.
func (x *exactClient) prepareParts(u *exactUpload) []int {
	numbers := u.numbers()
	if len(numbers) > 1 && len(u.parts[numbers[0]]) < partBytesMin {
		x.expect(u.completionOf(numbers[:2]), http.StatusBadRequest)
	}
	if len(numbers) == 1 || x.random.IntN(8) > 0 {
		return []int{draw(x.call, numbers...)}
	}
	data := content(draw(x.call, partBytesMin, partBytesMin+1234))
	if _, ok := x.expect(u.part(numbers[0], data), http.StatusOK); ok {
		u.parts[numbers[0]] = data
	}
	x.expect(u.completionOf([]int{numbers[1], numbers[0]}), http.StatusBadRequest)
	return []int{numbers[0], draw(x.call, numbers[1:]...)}
}

func (x *exactClient) complete(u *exactUpload, numbers []int) bool {
	v, sums := &exactVersion{attributes: u.attributes, written: u.begun, parts: map[int][]byte{}}, md5.New()
	for i, n := range numbers { // readers name a part by its position
		sum := md5.Sum(u.parts[n])
		sums.Write(sum[:])
		v.parts[i+1], v.data = u.parts[n], append(v.data, u.parts[n]...)
	}
	v.etag = fmt.Sprintf(`"%x-%d"`, sums.Sum(nil), len(numbers))
	r, stale := u.completionOf(numbers), u.completionOf(numbers)
	stale.body = bytes.ReplaceAll(stale.body, []byte(etagOf(u.parts[draw(x.call, numbers...)])), []byte(wrongETag))
	x.expect(draw(x.call, stale, u.completionOf([]int{7})), http.StatusBadRequest)
	return x.create(r, v, x.addCondition(r))
}

func (u *exactUpload) completionOf(numbers []int) request {
	r, parts := u.completion(), ""
	for _, n := range numbers {
		parts += element("Part", element("PartNumber", n)+element("ETag", etagOf(u.parts[n])))
	}
	r.header, r.body = map[string]string{}, []byte(element("CompleteMultipartUpload", parts))
	return r
}
