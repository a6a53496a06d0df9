package site

import "cairn/s3api/auth/sigv4"

// Anonymous returns a link that sends no credentials. It shares the connections of l, and need not be closed.
func (l *Link) Anonymous() *Link {
	anonymous := *l
	anonymous.client.Keys, anonymous.sender = sigv4.Keys{}, ""
	return &anonymous
}
