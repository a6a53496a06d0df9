package client

import (
	"bytes"
	"errors"
	"html"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// ScanPage decodes a listing of cairn's own handler, and keeps its order. A search reads thousands of pages, for which
// encoding/xml is too slow. It leaves out ETags, and does not know all of XML: use ListResult for any other server.
func ScanPage(doc []byte) (p Page, err error) {
	var e *Entry
	var next Position
	truncated, depth := false, 0
	for len(doc) > 0 {
		open := bytes.IndexByte(doc, '<')
		if open < 0 {
			break
		}
		end := bytes.IndexByte(doc[open:], '>')
		if end < 0 {
			return Page{}, errIncomplete
		}
		tag := doc[open+1 : open+end] // compared without a copy, because most are ignored
		doc = doc[open+end+1:]
		text := doc[:max(0, bytes.IndexByte(doc, '<'))]
		if n := len(tag); n > 0 && tag[0] == '/' {
			depth--
		} else if n > 0 && tag[0] != '?' && tag[n-1] != '/' {
			depth++
		}
		switch string(tag) {
		case "IsTruncated":
			truncated = string(text) == "true"
		case "Contents", "Version", "DeleteMarker", "CommonPrefixes":
			p.Entries = append(p.Entries, Entry{})
			e = &p.Entries[len(p.Entries)-1]
			e.Marker, e.Folder, e.Latest = string(tag) == "DeleteMarker", string(tag) == "CommonPrefixes", string(tag) == "Contents"
		case "/Contents", "/Version", "/DeleteMarker", "/CommonPrefixes":
			e = nil
		case "NextContinuationToken":
			next.Token = unescapeXML(text)
		case "NextKeyMarker":
			next.Key = unescapeXML(text)
		case "NextVersionIdMarker":
			next.Version = unescapeXML(text)
		default:
			if e != nil && err == nil {
				err = e.set(tag, text)
			}
		}
	}
	switch {
	case err != nil:
	case depth != 0:
		err = errIncomplete
	case next.Key != "" || next.Token != "":
		p.Next = &next
		next.Key, err = url.QueryUnescape(next.Key)
	case truncated:
		err = errNoProgress
	}
	return p, err
}

var errIncomplete = errors.New("the listing ends early")

func unescapeXML(text []byte) string {
	if bytes.IndexByte(text, '&') < 0 {
		return string(text)
	}
	return html.UnescapeString(string(text))
}

func (e *Entry) set(tag, text []byte) (err error) {
	switch string(tag) {
	case "Key", "Prefix":
		if e.Key = unescapeXML(text); strings.ContainsAny(e.Key, "%+") {
			e.Key, err = url.QueryUnescape(e.Key)
		}
	case "VersionId":
		e.Version = unescapeXML(text)
	case "Size":
		e.Size, err = strconv.ParseInt(string(text), 10, 64)
	case "LastModified":
		e.Modified, err = time.Parse(time.RFC3339, string(text))
	case "StorageClass":
		if e.Class = standardClass; string(text) != standardClass {
			e.Class = unescapeXML(text)
		}
	case "IsLatest":
		e.Latest = string(text) == "true"
	}
	return err
}

// standardClass is the storage class of most objects. The string is not copied for each of them.
const standardClass = "STANDARD"
