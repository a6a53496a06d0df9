package metapb

// neverMS is later than any time, and leaves room for adding days to it.
const neverMS = 1 << 61

// CompletionMS returns when a restore makes its version readable, in unix ms. That is never while the data has not been
// found, and 0 without a restore.
func (r *Restore) CompletionMS() int64 {
	if r.GetUnconfirmed() {
		return neverMS
	}
	return r.GetReadyMs()
}
