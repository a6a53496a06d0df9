package settings

import (
	"bytes"
	"slices"
	"strings"

	"cairn/s3api/wire/s3xml"
)

// canonical returns a text that is equal for documents that differ only in order, or in elements that are empty or
// false.
func canonical(e *s3xml.Element) string {
	var parts []string
	for _, c := range e.Children {
		if text := canonical(c); text != "" {
			parts = append(parts, "<"+c.Name+">"+text+"</>")
		}
	}
	if len(e.Children) == 0 && e.Value != "false" {
		return strings.TrimSpace(e.Value)
	}
	slices.Sort(parts)
	return strings.Join(parts, "")
}

// parseElement returns the root of a document, or nil if it is not XML.
func parseElement(doc []byte) *s3xml.Element {
	root, _ := s3xml.ParseResponse(bytes.TrimSpace(doc))
	return root
}
