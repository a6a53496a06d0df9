package policy

import "crypto/sha256"

// numberDigits is the number of digits of an account number.
const numberDigits = 12

// AccountNumber returns the account number that ARNs contain for a canonical user ID. If the ID itself is such a
// number, it returns the ID. Otherwise, it derives the digits from the ID.
func AccountNumber(canonicalID string) string {
	digits := accountDigits(canonicalID)
	return string(digits[:])
}

func accountDigits(canonicalID string) (digits [numberDigits]byte) {
	if isNumber(canonicalID) {
		copy(digits[:], canonicalID)
		return digits
	}
	var buf [64]byte // length of a canonical user ID at AWS
	sum := sha256.Sum256(append(buf[:0], canonicalID...))
	for i := range digits {
		digits[i] = '0' + sum[i]%10
	}
	return digits
}

func isNumber(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return len(s) == numberDigits
}
