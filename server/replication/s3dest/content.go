package s3dest

import (
	"net/http"
	"strconv"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
)

// contentSeparator precedes each field of the Content in a mark.
const contentSeparator = "."

// Content describes the data of a version. In a mark, it outlives the version, and shows whether a client has kept the
// mark for other data.
type Content struct {
	Size uint64
	ETag string // "": it does not follow from the data and from the parts that a copy gets
}

// ContentOf returns the content of a version.
func ContentOf(row *metapb.ObjectRow) Content {
	c := Content{Size: row.Size}
	mode, parts := row.GetAttributes().GetEncryption().GetMode(), row.GetData().GetParts()
	if (mode == metapb.Encryption_NONE || mode == metapb.Encryption_SSE_S3) && parts < labelPart && strings.Contains(row.Etag, "-") == (parts > 0) {
		c.ETag = rangestate.ContentETag(row)
	}
	return c
}

// MarkedContent returns the content in the mark of an object with these headers, if it has any.
func MarkedContent(header http.Header) (c Content, ok bool) {
	fields := strings.Split(header.Get(markHeader), contentSeparator)
	if len(fields) != 3 {
		return c, false
	}
	size, err := strconv.ParseUint(fields[1], 10, 64)
	return Content{size, fields[2]}, err == nil
}

// IsMultipart reports whether a copy is known to be sent as a multipart upload.
func (c Content) IsMultipart() bool { return c.Size > singleBytesMax || strings.Contains(c.ETag, "-") }

func (c Content) suffix() string {
	return contentSeparator + strconv.FormatUint(c.Size, 10) + contentSeparator + c.ETag
}
