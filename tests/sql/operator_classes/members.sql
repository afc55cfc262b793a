-- One row for each operator of each class: the class, its index, its type, whether it only compares values, and then the operator,
-- its purpose and the type of its right operand. A default class is not named in the index, as in a dump.
SELECT amname || ' ' || opcname, format('%s (value %s)', amname, CASE WHEN NOT opcdefault THEN opcname END), input.typname,
    bool_and(oprname IN ('<', '<=', '=', '>=', '>', '<>')) OVER (PARTITION BY c.oid),
    oprname, amoppurpose, operand.typname
FROM pg_opclass c
JOIN pg_am m ON m.oid = opcmethod
JOIN pg_amop ON amopfamily = opcfamily
JOIN pg_operator o ON o.oid = amopopr
JOIN pg_type input ON input.oid = opcintype
JOIN pg_type operand ON operand.oid = CASE amoprighttype WHEN amoplefttype THEN opcintype ELSE amoprighttype END
-- Some classes take the operators of a more general type.
WHERE amoplefttype = opcintype
    OR (input.typname, amoplefttype::regtype::text) IN (('varchar', 'text'), ('cidr', 'inet'), ('_int4', 'anyarray'))
ORDER BY 1, amopstrategy, operand.typname
