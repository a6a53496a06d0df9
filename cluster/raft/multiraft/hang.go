package multiraft

import "github.com/cockroachdb/pebble/v2"

// unlessFailed returns the result of fn, which calls the drive. If the drive fails first, it returns an error
// immediately and abandons fn. So fn must not change anything that its caller or another drive uses.
//
// The holder of the host's lock calls a drive only in this way, or through the methods of its stores, which do the
// same. Otherwise, a drive that hangs would keep the lock forever.
func unlessFailed[T any](ds *driveStore, fn func(state *pebble.DB) (T, error)) (result T, err error) {
	results := make(chan T, 1)
	err = ds.state.Do("multiraft.drive", func(db *pebble.DB) error {
		v, err := fn(db)
		results <- v
		return err
	})
	select {
	case result = <-results:
	default:
	}
	return result, err
}

// call is unlessFailed for a function without a result.
func (ds *driveStore) call(fn func() error) error {
	return ds.state.Do("multiraft.drive", func(*pebble.DB) error { return fn() })
}

// row is get with unlessFailed.
func (ds *driveStore) row(key []byte) ([]byte, error) {
	return unlessFailed(ds, func(db *pebble.DB) ([]byte, error) { return get(db, key) })
}

// rowJSON is getJSON with unlessFailed.
func (ds *driveStore) rowJSON(key []byte, v any) (ok bool, err error) {
	b, err := ds.row(key)
	if err != nil || b == nil {
		return false, err
	}
	return true, parseRow(b, v)
}

// removeSpool removes a stream from the spool. If that fails, the next start removes it.
func (ds *driveStore) removeSpool(name string) {
	_ = ds.call(func() error { return ds.d.FS.Remove(ds.path(spoolDir, name)) })
}
