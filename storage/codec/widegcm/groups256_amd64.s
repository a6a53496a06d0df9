//go:build !purego

// The loops for processors without AVX-512. The assembler silently uses its encoding, EVEX, for an instruction or a
// register that has no other. A test checks that this file has none.

#define WIDTH 32

#define V0 Y0
#define V1 Y1
#define V2 Y2
#define V3 Y3
#define V4 Y4
#define V5 Y5
#define V6 Y6
#define V7 Y7
#define V8 Y8
#define V9 Y9
#define V10 Y10
#define V11 Y11
#define V12 Y12
#define V13 Y13
#define V14 Y14
#define V15 Y15

#define MOVE VMOVDQU
#define XOR VPXOR
#define BROADCAST VBROADCASTI128
#define ADD_LANES VEXTRACTI128 $1, Y10, X8; VPXOR X8, X10, X10

#define CRYPT_GROUPS ·cryptGroups256
#define HASH_GROUPS ·hashGroups256
#define CRYPT_AND_HASH_GROUPS ·cryptAndHashGroups256

#include "groups_amd64.h"
