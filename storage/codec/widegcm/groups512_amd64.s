//go:build !purego

// The loops for processors with AVX-512.

#define WIDTH 64

#define V0 Z0
#define V1 Z1
#define V2 Z2
#define V3 Z3
#define V4 Z4
#define V5 Z5
#define V6 Z6
#define V7 Z7
#define V8 Z8
#define V9 Z9
#define V10 Z10
#define V11 Z11
#define V12 Z12
#define V13 Z13
#define V14 Z14
#define V15 Z15

#define MOVE VMOVDQU64
#define XOR VPXORQ
#define BROADCAST VBROADCASTI32X4
#define ADD_LANES VEXTRACTI64X4 $1, Z10, Y8; VPXOR Y8, Y10, Y10; VEXTRACTI128 $1, Y10, X8; VPXOR X8, X10, X10

#define CRYPT_GROUPS ·cryptGroups512
#define HASH_GROUPS ·hashGroups512
#define CRYPT_AND_HASH_GROUPS ·cryptAndHashGroups512

#include "groups_amd64.h"
