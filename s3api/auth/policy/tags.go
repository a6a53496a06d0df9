package policy

import "strings"

// TagValue returns the value of a tag for a condition key. Tag names are not case-sensitive, but an exact match takes
// precedence.
func TagValue[T any](tags []T, of func(T) (key, value string), name string) []string {
	folded := -1
	for i, t := range tags {
		switch key, value := of(t); {
		case key == name:
			return []string{value}
		case folded < 0 && strings.EqualFold(key, name):
			folded = i
		}
	}
	if folded < 0 {
		return nil
	}
	_, value := of(tags[folded])
	return []string{value}
}
