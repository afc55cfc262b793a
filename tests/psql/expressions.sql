-- Differs from PostgreSQL: definitions do not show implicit casts, such as that of 5 to numeric.
\d expressions
\d+ big_customers
