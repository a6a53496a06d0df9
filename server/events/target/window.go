package target

// Window returns how many messages, starting with the first, may be in progress at the same time. This is at most
// limit, and ends before the second message of any key. If two events of a key were in progress, the broker could
// accept the second one without the first, which would then follow it. The order of events with different keys does not
// matter. Window returns at least 1 if there is a message.
func Window(batch []Message, limit int) int {
	type object struct{ bucket, key string }
	n := min(len(batch), max(limit, 1))
	seen := make(map[object]bool, n)
	for i, m := range batch[:n] {
		o := object{m.Bucket, m.Key}
		if seen[o] {
			return i
		}
		seen[o] = true
	}
	return n
}
