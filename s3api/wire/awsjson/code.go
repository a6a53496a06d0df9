package awsjson

// CodeOf returns the code of the response to an error, or "" for nil.
func CodeOf(err error) string {
	if err == nil {
		return ""
	}
	return describe(err).Code
}
