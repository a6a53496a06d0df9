//go:build !linux

package drive

import "cairn/storage/vfsx"

func onBtrfs(vfsx.FS, string) bool { return false }
