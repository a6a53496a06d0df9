//go:build !linux

package drive

import "cairn/storage/drive/vfsx"

func onBtrfs(vfsx.FS, string) bool { return false }
