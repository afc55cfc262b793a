-- The script of the branch that is handed out.
UPDATE note SET body = 'masked';
