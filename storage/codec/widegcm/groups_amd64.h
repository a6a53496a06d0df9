// The three loops, for registers of any width. The file that includes this one defines:
//
//	WIDTH            the bytes of a register. Each 16 of them are a lane, which contains one block
//	V0 to V15        the registers. X0 to X15 are their first lanes
//	MOVE, XOR        these instructions for whole registers
//	BROADCAST        copies a block from memory to all lanes
//	ADD_LANES        adds all lanes of V10 in X10, and may overwrite V8
//	CRYPT_GROUPS, HASH_GROUPS, CRYPT_AND_HASH_GROUPS    the names of the functions
//
// A pass of a loop handles eight registers, which is a group or half of one.
//
//	V0 to V7    the blocks that are encrypted
//	V8 to V10   the low, middle and high parts of the hash products, which overlap by 64 bits
//	V11         the constant reverse
//	V12 to V14  scratch
//	V15         the next counter blocks, with reversed bytes
//
//	R8, R9      the first and the last round key
//	SI, DI      the source and destination of the encryption
//	R10, R11    the powers of the hash key, and the data to hash
//	BX          the address of the hash sum
//	CX          the number of remaining bytes

#include "go_asm.h"
#include "textflag.h"

#define PASS (8*WIDTH)

// With VPSHUFB, this reverses the bytes of a block.
DATA reverse<>+0(SB)/8, $0x08090a0b0c0d0e0f
DATA reverse<>+8(SB)/8, $0x0001020304050607
GLOBL reverse<>(SB), (NOPTR+RODATA), $16

// The numbers from 0 to 4, with 16 bytes each. So the numbers of the lanes are followed by the number of lanes.
DATA lanes<>+16(SB)/8, $1
DATA lanes<>+32(SB)/8, $2
DATA lanes<>+48(SB)/8, $3
DATA lanes<>+64(SB)/8, $4
GLOBL lanes<>(SB), (NOPTR+RODATA), $80

// The terms x^127, x^126 and x^121 of POLYVAL's polynomial, divided by x^64. The others are x^128 and 1.
DATA polynomial<>+0(SB)/8, $0xc200000000000000
GLOBL polynomial<>(SB), (NOPTR+RODATA), $16

#define EACH(step) \
	step(V0, 0); step(V1, 1); step(V2, 2); step(V3, 3); \
	step(V4, 4); step(V5, 5); step(V6, 6); step(V7, 7)

// BEGIN expects the number of groups in CX.
#define BEGIN IMULQ $const_groupBytes, CX; BROADCAST reverse<>(SB), V11

// BEGIN_CRYPT expects the number of rounds in R9, and the address of the first counter block in AX.
#define BEGIN_CRYPT \
	SHLQ      $4, R9;        \
	ADDQ      R8, R9;        \
	BROADCAST (AX), V15;     \
	VPSHUFB   V11, V15, V15; \
	VPADDD    lanes<>(SB), V15, V15

// V12 is the round key, and V13 the increment of the counters.
#define COUNT(v, i) VPSHUFB V11, V15, v; VPADDD V13, V15, V15; XOR V12, v, v
#define MIX(v, i) VAESENC V12, v, v
#define STORE(v, i) VAESENCLAST V12, v, v; XOR (i*WIDTH)(SI), v, v; MOVE v, (i*WIDTH)(DI)

// AX is the next round key.
#define FIRST_ROUND BROADCAST (R8), V12; BROADCAST lanes<>+WIDTH(SB), V13; EACH(COUNT); LEAQ 16(R8), AX
#define ROUND BROADCAST (AX), V12; EACH(MIX); ADDQ $16, AX
#define LAST_ROUND BROADCAST (R9), V12; EACH(STORE); ADDQ $PASS, SI; ADDQ $PASS, DI

// BEGIN_HASH skips the powers that are higher than the number of blocks in a pass.
#define BEGIN_HASH ADDQ $(const_groupBytes-PASS), R10

#define CLEAR XOR V8, V8, V8; XOR V9, V9, V9; XOR V10, V10, V10

// MULTIPLY adds the products of the blocks in V12 and their powers. Karatsuba's method needs three multiplications
// instead of four: V9 gets the product of the sums of the halves, which is the sum of all three parts.
#define MULTIPLY(i) \
	VPSHUFB     V11, V12, V12;                                    \
	MOVE        (i*WIDTH)(R10), V13;                              \
	VPCLMULQDQ  $0x00, V13, V12, V14;                             \
	XOR         V14, V8, V8;                                      \
	VPCLMULQDQ  $0x11, V13, V12, V14;                             \
	XOR         V14, V10, V10;                                    \
	VPUNPCKHQDQ V12, V12, V14;                                    \
	XOR         V14, V12, V12;                                    \
	VPCLMULQDQ  $0x00, (const_groupBytes+i*WIDTH)(R10), V12, V14; \
	XOR         V14, V9, V9

#define HASH(i) MOVE (i*WIDTH)(R11), V12; MULTIPLY(i)

// HASH_FIRST also adds the sum to the first block; loading X12 clears the other lanes. It comes last, because it must
// wait for the previous pass.
#define HASH_FIRST VMOVDQU (BX), X12; XOR (R11), V12, V12; MULTIPLY(0)

// FOLD adds the multiple of the polynomial that clears the low 64 bits of a part, and adds the rest to the next part.
#define FOLD(part, next) \
	VPCLMULQDQ $0x00, V13, part, V14; \
	VPSHUFD    $0x4e, part, part;     \
	XOR        part, next, next;      \
	XOR        V14, next, next

// REDUCE turns the products of all lanes into the new sum. It first leaves only the middle part in V9.
#define REDUCE \
	XOR       V8, V9, V9;            \
	XOR       V10, V9, V9;           \
	BROADCAST polynomial<>(SB), V13; \
	FOLD(V8, V9);                    \
	FOLD(V9, V10);                   \
	ADD_LANES;                       \
	VPSHUFB   X11, X10, X10;         \
	VMOVDQU   X10, (BX);             \
	ADDQ      $PASS, R11

// func(keys *[60]uint32, rounds int, first *block, dst, src *byte, groups int)
TEXT CRYPT_GROUPS(SB), NOSPLIT, $0-48
	MOVQ keys+0(FP), R8
	MOVQ rounds+8(FP), R9
	MOVQ first+16(FP), AX
	MOVQ dst+24(FP), DI
	MOVQ src+32(FP), SI
	MOVQ groups+40(FP), CX
	BEGIN
	BEGIN_CRYPT

pass:
	FIRST_ROUND

round:
	ROUND
	CMPQ AX, R9
	JB   round

	LAST_ROUND
	SUBQ $PASS, CX
	JNZ  pass

	VZEROUPPER
	RET

// func(powers *hashPowers, sum *block, data *byte, groups int)
TEXT HASH_GROUPS(SB), NOSPLIT, $0-32
	MOVQ powers+0(FP), R10
	MOVQ sum+8(FP), BX
	MOVQ data+16(FP), R11
	MOVQ groups+24(FP), CX
	BEGIN
	BEGIN_HASH

pass:
	CLEAR
	HASH(7)
	HASH(6)
	HASH(5)
	HASH(4)
	HASH(3)
	HASH(2)
	HASH(1)
	HASH_FIRST
	REDUCE
	SUBQ $PASS, CX
	JNZ  pass

	VZEROUPPER
	RET

// func(keys *[60]uint32, rounds int, first *block, dst, src *byte, powers *hashPowers, sum *block, data *byte, groups int)
TEXT CRYPT_AND_HASH_GROUPS(SB), NOSPLIT, $0-72
	MOVQ keys+0(FP), R8
	MOVQ rounds+8(FP), R9
	MOVQ first+16(FP), AX
	MOVQ dst+24(FP), DI
	MOVQ src+32(FP), SI
	MOVQ powers+40(FP), R10
	MOVQ sum+48(FP), BX
	MOVQ data+56(FP), R11
	MOVQ groups+64(FP), CX
	BEGIN
	BEGIN_CRYPT
	BEGIN_HASH

pass:
	FIRST_ROUND; CLEAR
	ROUND; HASH(7)
	ROUND; HASH(6)
	ROUND; HASH(5)
	ROUND; HASH(4)
	ROUND; HASH(3)
	ROUND; HASH(2)
	ROUND; HASH(1)
	ROUND; HASH_FIRST
	REDUCE

round:
	ROUND
	CMPQ AX, R9
	JB   round

	LAST_ROUND
	SUBQ $PASS, CX
	JNZ  pass

	VZEROUPPER
	RET
