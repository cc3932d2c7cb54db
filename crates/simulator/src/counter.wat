(; A contract for tests. Each call adds the step to the caller's counter, whose key is the caller's first
   key. Then the first byte of the payload decides:

   d  deletes the counter        e  spends all fuel at once      h  needs more than the guaranteed fuel
   i  returns its input          l  loops for ever               o  returns the rest of the payload
   p  needs the role `shop`      r  refuses with "no"            t  traps

   Unless it ends otherwise, the call returns the counter in decimal. ;)
(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
  (import "quorate" "delete" (func $delete (param i32 i32)))
  (import "quorate" "has_role" (func $has_role (param i32 i32) (result i32)))
  (import "quorate" "finish" (func $finish (param i32 i32 i32)))
  (memory (export "memory") 1)
  (global $step i64 (i64.const 1))
  ;; The input is at 0, the counter at 2000, and its digits end at 2100.
  (data (i32.const 2200) "noshop")

  (func $is (param $byte i32) (result i32) (i32.eq (i32.load8_u (i32.const 148)) (local.get $byte)))

  (func $work (local $round i32)
    (loop
      (memory.fill (i32.const 32768) (i32.const 0) (i32.const 32768))
      (br_if 0 (i32.lt_u (local.tee $round (i32.add (local.get $round) (i32.const 1))) (i32.const 128)))))

  (func $print (param $number i64) (local $digits i32)
    (loop
      (i64.store8
        (i32.sub (i32.const 2100) (local.tee $digits (i32.add (local.get $digits) (i32.const 1))))
        (i64.add (i64.const 48) (i64.rem_u (local.get $number) (i64.const 10))))
      (br_if 0 (i64.ne (local.tee $number (i64.div_u (local.get $number) (i64.const 10))) (i64.const 0))))
    (call $finish (i32.const 1) (i32.sub (i32.const 2100) (local.get $digits)) (local.get $digits)))

  (func (export "call") (local $length i32)
    (local.set $length (call $input (i32.const 0) (i32.const 2000)))
    (drop (call $get (i32.const 32) (i32.const 32) (i32.const 2000) (i32.const 8)))
    (i64.store (i32.const 2000) (i64.add (i64.load (i32.const 2000)) (global.get $step)))
    (call $put (i32.const 32) (i32.const 32) (i32.const 2000) (i32.const 8))
    (if (call $is (i32.const 0x64 (;d;))) (then (call $delete (i32.const 32) (i32.const 32))))
    (if (call $is (i32.const 0x65 (;e;))) (then (memory.fill (i32.const 0) (i32.const 0) (i32.const -1))))
    (if (call $is (i32.const 0x68 (;h;))) (then (call $work)))
    (if (call $is (i32.const 0x69 (;i;))) (then (call $finish (i32.const 1) (i32.const 0) (local.get $length))))
    (if (call $is (i32.const 0x6c (;l;))) (then (loop (br 0))))
    (if (call $is (i32.const 0x6f (;o;)))
      (then (call $finish (i32.const 1) (i32.const 149) (i32.sub (local.get $length) (i32.const 149)))))
    (if (i32.or
          (call $is (i32.const 0x72 (;r;)))
          (i32.and (call $is (i32.const 0x70 (;p;))) (i32.eqz (call $has_role (i32.const 2202) (i32.const 4)))))
      (then (call $finish (i32.const 0) (i32.const 2200) (i32.const 2))))
    (if (call $is (i32.const 0x74 (;t;))) (then unreachable))
    (call $print (i64.load (i32.const 2000)))))
